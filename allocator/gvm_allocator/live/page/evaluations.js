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
          `${markOf(before)} → ${markOf(after)}  ${sets.length > 1 ? `${name}: ` : ""}${before.prompt_id}`,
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

const markOf = (sample) => (sample.outcome === "scored" ? short(sample.reward) : verdictOf(sample)[0]);

function responseCard(sample, iteration, start) {
  const when = iteration ? `After iteration ${count(iteration)}` : start;
  const isGraded = isNumber(sample.reward) && (sample.outcome === "scored" || ![0, 1].includes(sample.reward));
  const heading = make("h3", {}, `${when}: `, ...verdictParts(sample), isGraded ? `, reward ${short(sample.reward)}` : null);
  const scores = scoresOf(sample);
  return make("article", { class: "card" }, heading, scores.length ? figureList(scores) : null, ...responseOf(sample));
}
