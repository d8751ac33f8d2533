/* The latest samples: a list that the arrow keys walk, and the chosen sample in full. All of it is text. */

const VERDICTS = {
  accepted: ["✓", "accepted"],
  rejected: ["✗", "rejected"],
  timeout: ["?", "not judged (timeout)"],
  error: ["?", "not judged (error)"],
};

class Samples {
  constructor() {
    this.all = [];
    this.shown = [];
    this.chosen = 0;
    this.newest = null;
    this.list = byId("list");
    this.list.addEventListener("keydown", (event) => this.key(event));
    this.list.addEventListener("click", (event) => {
      const option = event.target.closest("[role=option]");
      if (option) this.choose(Number(option.dataset.at));
    });
    byId("verdicts").addEventListener("change", () => this.filter());
    byId("search").addEventListener("input", () => this.filter());
    byId("hold").addEventListener("click", () => this.hold());
  }

  get isHeld() {
    return byId("hold").getAttribute("aria-pressed") === "true";
  }

  hold() {
    byId("hold").setAttribute("aria-pressed", String(!this.isHeld));
    if (!this.isHeld && this.newest) this.take(this.newest);
  }

  /** New samples; they wait while the old ones are held. */
  draw(view, facts) {
    this.facts = facts;
    this.newest = view;
    byId("samples").hidden = !view;
    if (!view) return;
    if (this.isHeld && this.view) this.tell();
    else this.take(view);
  }

  take(view) {
    const before = this.shown[this.chosen];
    this.view = view;
    this.all = view.samples;
    this.filter(before?.prompt_id);
    this.tell();
  }

  tell() {
    const newer =
      this.newest.iteration !== this.view.iteration
        ? ` Kept; iteration ${count(this.newest.iteration)} is available too.`
        : "";
    say(
      "samples-of",
      `${count(this.all.length)} selected samples of iteration ${count(this.view.iteration)}.${newer}`,
    );
  }

  filter(promptId = this.shown[this.chosen]?.prompt_id) {
    const verdict = document.querySelector("input[name=verdict]:checked").value;
    const text = byId("search").value.trim().toLowerCase();
    const fits = (sample) =>
      (verdict === "all" ||
        verdict === sample.outcome ||
        (verdict === "none" && !["accepted", "rejected"].includes(sample.outcome))) &&
      [sample.prompt_id, sample.prompt, sample.answer, sample.completion, ...(sample.transcript ?? []).flat()].some((part) =>
        String(part ?? "")
          .toLowerCase()
          .includes(text),
      );
    this.shown = this.all.filter(fits);
    this.list.replaceChildren(...this.shown.map((sample, at) => optionOf(sample, at)));
    this.list.hidden = !this.shown.length;
    byId("none-found").hidden = this.shown.length > 0;
    this.choose(
      Math.max(
        0,
        this.shown.findIndex((sample) => sample.prompt_id === promptId),
      ),
    );
  }

  choose(at) {
    this.chosen = Math.min(Math.max(at, 0), Math.max(this.shown.length - 1, 0));
    for (const option of this.list.children)
      option.setAttribute("aria-selected", String(Number(option.dataset.at) === this.chosen));
    const option = this.list.children[this.chosen];
    if (option) this.list.setAttribute("aria-activedescendant", option.id);
    else this.list.removeAttribute("aria-activedescendant");
    this.reveal(option);
    const detail = byId("detail");
    detail.hidden = !option;
    if (option) detail.replaceChildren(...detailOfSample(this.shown[this.chosen], this.facts));
  }

  /** Scrolls the list, never the page. */
  reveal(option) {
    if (!option) return;
    const { offsetTop: top, offsetHeight: height } = option;
    if (top < this.list.scrollTop) this.list.scrollTop = top;
    else if (top + height > this.list.scrollTop + this.list.clientHeight)
      this.list.scrollTop = top + height - this.list.clientHeight;
  }

  key(event) {
    const page = 8;
    const steps = { ArrowDown: 1, ArrowUp: -1, PageDown: page, PageUp: -page, Home: -Infinity, End: Infinity };
    if (event.key in steps) this.choose(this.chosen + steps[event.key]);
    else if (event.key === "Enter") byId("detail").focus();
    else return;
    event.preventDefault();
  }
}

function optionOf(sample, at) {
  const [sign, meaning] = VERDICTS[sample.outcome] ?? ["?", sample.outcome];
  return make(
    "li",
    { role: "option", id: `sample-${at}`, "data-at": at, "aria-selected": "false" },
    make("span", { class: "verdict", "data-outcome": sample.outcome, "aria-label": meaning, role: "img" }, sign),
    make("span", { class: "excerpt" }, String(sample.completion ?? "").slice(0, 160)),
    make(
      "span",
      { class: "muted" },
      [
        isNumber(sample.accept_rate) && `p ${percent(sample.accept_rate, 0)}`,
        isNumber(sample.sample_size) && `n ${count(sample.sample_size)}`,
      ]
        .filter(Boolean)
        .join(" · "),
    ),
  );
}

function detailOfSample(sample, facts) {
  const [sign, meaning] = VERDICTS[sample.outcome] ?? ["?", String(sample.outcome)];
  const text = (title, value) => [
    make("h4", {}, title),
    make("pre", { tabindex: 0, "aria-label": title }, String(value ?? DASH)),
  ];
  const uniform = facts?.samplesPerPrompt ? ` (uniform: ${facts.samplesPerPrompt})` : "";
  const figures = [
    ["p, estimated", percent(sample.accept_rate)],
    ["samples of this prompt, n", isNumber(sample.sample_size) ? `${count(sample.sample_size)}${uniform}` : DASH],
    ["G", short(sample.grad_norm)],
    ["reward", short(sample.reward)],
    ["stage", sample.stage ?? DASH],
    ["length", isNumber(sample.num_tokens) ? counted(sample.num_tokens, "token") : DASH],
    ["ended by", sample.finish_reason ?? DASH],
    ["policy version", count(sample.policy_version)],
    ...(sample.source ? [["source", String(sample.source)]] : []),
    ...[sample.reward_parts, sample.reward_metrics]
      .flatMap((scores) => Object.entries(scores ?? {}))
      .map(([name, value]) => [name, short(value)]),
  ];
  return [
    make(
      "h3",
      {},
      make("span", { class: "verdict", "data-outcome": sample.outcome, "aria-hidden": "true" }, sign),
      ` ${meaning}`,
      make("span", { class: "muted" }, ` · ${sample.prompt_id ?? ""}`),
    ),
    make(
      "dl",
      { class: "figures" },
      ...figures.map(([name, value]) => make("div", {}, make("dt", {}, name), make("dd", {}, value))),
    ),
    ...text("Prompt", sample.prompt),
    ...(sample.transcript?.length ? sample.transcript : [["Completion", sample.completion]]).flatMap((part) => text(...part)),
    ...text("Expected answer", sample.answer),
  ];
}
