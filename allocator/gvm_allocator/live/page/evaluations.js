/* The same held-out prompts with their responses in the first and in the last evaluation. All of it is text. */

class Evaluations {
  constructor() {
    this.all = [];
    byId("question").addEventListener("change", () => this.show());
  }

  /** The chosen prompt stays chosen when a new evaluation comes. */
  draw(view, hasSft) {
    this.start = hasSft ? "After SFT" : "Before training";
    const select = byId("question");
    const chosen = select.value;
    const sets = Object.entries(view?.sets ?? {});
    this.all = sets.flatMap(([name, set]) => set.pairs.map(([before, after]) => ({ name, set, before, after })));
    byId("before-after").hidden = !this.all.length;
    select.replaceChildren(
      ...this.all.map(({ name, before, after }) =>
        make(
          "option",
          { value: `${name} ${before.prompt_id}` },
          `${verdictOf(before)[0]} → ${verdictOf(after)[0]}  ${sets.length > 1 ? `${name}: ` : ""}${before.prompt_id}`,
        ),
      ),
    );
    select.selectedIndex = Math.max(0, [...select.options].findIndex((option) => option.value === chosen));
    this.show();
  }

  show() {
    const pair = this.all[byId("question").selectedIndex];
    if (!pair) return;
    const { set, before, after } = pair;
    byId("pair").replaceChildren(
      make(
        "article",
        { class: "card" },
        make("h3", {}, "Question"),
        ...labelled("Prompt", before.prompt),
        ...imagesOf(before),
        ...labelled("Expected answer", before.answer),
      ),
      responseCard(before, set.since, this.start),
      responseCard(after, set.iteration),
    );
  }
}

function responseCard(sample, iteration, start) {
  const when = iteration ? `After iteration ${count(iteration)}` : start;
  return make("article", { class: "card" }, make("h3", {}, `${when}: `, ...verdictParts(sample)), ...responseOf(sample));
}
