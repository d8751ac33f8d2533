/* Some samples of an iteration: a list that the arrow keys walk, and the chosen sample in full. All of it is text. */

const VERDICTS = {
  accepted: ["✓", "accepted"],
  rejected: ["✗", "rejected"],
  scored: ["•", "scored"],
  timeout: ["?", "not judged (timeout)"],
  error: ["?", "not judged (error)"],
};

const verdictOf = (sample) => VERDICTS[sample.outcome] ?? ["?", String(sample.outcome ?? "not judged")];

const searchedTexts = ({ prompt_id, prompt, answer, completion, error, traceback, transcript }) =>
  [prompt_id, prompt, answer, completion, error, traceback, ...(transcript ?? []).flat()].map((part) => String(part ?? ""));

class Samples {
  /** `load` gets the samples of an iteration, or null if the run has none. `runName` gets what names it in a command. */
  constructor(load, runName) {
    this.load = load;
    this.command = (iteration) => `gvm samples ${runName()} -i ${iteration}`;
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
    // What somebody is reading or typing must not be replaced by the next iteration.
    for (const [id, kind] of [["list", "click"], ["detail", "pointerdown"], ["iteration", "input"]])
      byId(id).addEventListener(kind, () => this.keep());
    for (const id of ["verdicts", "order", "search"])
      byId(id).addEventListener("input", () => {
        this.keep();
        this.filter();
      });
    byId("hold").addEventListener("click", () => this.hold());
    byId("iteration").addEventListener("change", (event) => this.go(event.target));
  }

  get isHeld() {
    return byId("hold").getAttribute("aria-pressed") === "true";
  }

  keep() {
    byId("hold").setAttribute("aria-pressed", "true");
  }

  hold() {
    byId("hold").setAttribute("aria-pressed", String(!this.isHeld));
    if (!this.isHeld && this.newest) this.take(this.newest);
  }

  /** Show another iteration. An earlier one is held, so that new samples do not replace it. */
  async go(input) {
    if (!input.value || !input.checkValidity())
      return say("samples-of", `Enter an iteration from 1 to ${count(this.newest.iteration)}.`);
    const iteration = input.valueAsNumber;
    const isNewest = iteration === this.newest.iteration;
    byId("hold").setAttribute("aria-pressed", String(!isNewest));
    try {
      const view = isNewest ? this.newest : await this.load(iteration);
      if (input.valueAsNumber !== iteration) return; // another one was entered meanwhile
      if (view) this.take(view);
      else this.stay(`The page has none of iteration ${count(iteration)}`, iteration);
    } catch (error) {
      this.stay(error instanceof Away ? "The run does not answer" : `The run answers: ${error.message}`, iteration);
    }
  }

  stay(why, wanted) {
    byId("iteration").value = this.view.iteration;
    this.tell(` ${why}; try: ${this.command(wanted)}`);
  }

  /** Let go of held samples that the run no longer has, because it went back or restarted. */
  async recheck() {
    if (!this.isHeld || !this.view) return;
    const held = this.view;
    const present = await this.load(held.iteration);
    if (this.isHeld && this.view === held && JSON.stringify(present) !== JSON.stringify(held)) this.hold();
  }

  /** New samples; they wait while the old ones are held. */
  draw(view) {
    this.newest = view;
    byId("samples").hidden = !view;
    if (!view) return;
    byId("iteration").max = view.iteration;
    if (this.isHeld && this.view) this.tell();
    else this.take(view);
  }

  take(view) {
    const before = this.shown[this.chosen];
    this.view = view;
    byId("iteration").value = view.iteration;
    this.all = view.samples;
    const hasOnlyRewards = this.all.some((sample) => sample.outcome === "scored");
    for (const radio of document.querySelectorAll("#verdicts :is([value=accepted], [value=rejected])"))
      radio.parentElement.hidden = hasOnlyRewards && !radio.checked;
    this.filter(before?.prompt_id);
    this.tell();
  }

  tell(trouble = "") {
    const newer =
      this.newest.iteration !== this.view.iteration
        ? ` Kept; iteration ${count(this.newest.iteration)} is available too.`
        : "";
    const { iteration, numSamples } = this.view;
    const which = numSamples ? `${count(this.all.length)} of the ${count(numSamples)}` : `${count(this.all.length)} selected`;
    say("samples-of", `${which} samples of iteration ${count(iteration)}.${trouble || newer}`);
  }

  /** The open sample stays open if it still fits. Otherwise another of its prompt takes its place, or else the first. */
  filter(promptId = this.shown[this.chosen]?.prompt_id) {
    const open = this.shown[this.chosen];
    const verdict = document.querySelector("input[name=verdict]:checked").value;
    const text = byId("search").value.trim().toLowerCase();
    const fits = (sample) =>
      (verdict === "all" ||
        verdict === sample.outcome ||
        (verdict === "none" && !["accepted", "rejected", "scored"].includes(sample.outcome))) &&
      searchedTexts(sample).some((part) => part.toLowerCase().includes(text));
    const sign = Number(byId("order").value);
    const rank = ({ reward }) => (sign && !isNumber(reward) ? Number.MAX_VALUE : sign * reward || 0);
    this.shown = this.all.filter(fits).sort((one, other) => rank(one) - rank(other));
    byId("search-all").hidden = !text || this.all.length === this.view.numSamples;
    say("search-command", `${this.command(this.view.iteration)} --search=${shellWord(byId("search").value.trim())}`);
    this.list.replaceChildren(...this.shown.map((sample, at) => optionOf(sample, at)));
    this.list.hidden = !this.shown.length;
    byId("none-found").hidden = this.shown.length > 0;
    const ofPrompt = this.shown.findIndex((sample) => sample.prompt_id === promptId);
    this.choose(this.shown.includes(open) ? this.shown.indexOf(open) : ofPrompt);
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
    if (option) detail.replaceChildren(...detailOfSample(this.shown[this.chosen]));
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
    this.keep();
    event.preventDefault();
  }
}

function optionOf(sample, at) {
  const [sign, meaning] = verdictOf(sample);
  return make(
    "li",
    { role: "option", id: `sample-${at}`, "data-at": at, "aria-selected": "false" },
    make("span", { class: "verdict", "data-outcome": sample.outcome, "aria-label": meaning, role: "img" }, sign),
    make("span", { class: "excerpt" }, String(sample.completion ?? "").slice(0, 160)),
    make(
      "span",
      { class: "muted" },
      isNumber(sample.reward) ? `reward ${short(sample.reward)}` : "",
    ),
  );
}

const labelled = (title, value) => [make("h4", {}, title), make("pre", { tabindex: 0, "aria-label": title }, String(value ?? DASH))];

const imagesOf = (sample) =>
  (Array.isArray(sample.images) ? sample.images : []).map((image, at) => {
    const name = image?.name || `Image ${at + 1}`;
    return make("img", { class: "thumbnail", src: `data:image/jpeg;base64,${image?.thumbnail}`, alt: name, title: name });
  });

/** A part without a text is the heading of a conversation. */
const partOf = ([label, text]) => (text === null ? [make("h4", { class: "conversation" }, label)] : labelled(label, text));

const responseOf = (sample) => [
  ...(sample.transcript?.length ? sample.transcript.flatMap(partOf) : labelled("Completion", sample.completion)),
  ...(sample.error ? labelled("Error", sample.error) : []),
  ...(sample.traceback ? labelled("Traceback", sample.traceback) : []),
];

const scoresOf = (sample) =>
  [sample.reward_parts, sample.reward_metrics]
    .flatMap((scores) => Object.entries(scores ?? {}))
    .map(([name, value]) => [name, short(value)]);

const figureList = (figures) =>
  make("dl", { class: "figures" }, ...figures.map(([name, value]) => make("div", {}, make("dt", {}, name), make("dd", {}, value))));

function verdictParts(sample) {
  const [sign, meaning] = verdictOf(sample);
  return [make("span", { class: "verdict", "data-outcome": sample.outcome, "aria-hidden": "true" }, sign), ` ${meaning}`];
}

function detailOfSample(sample) {
  const figures = [
    ["reward", short(sample.reward)],
    ["length", isNumber(sample.num_tokens) ? counted(sample.num_tokens, "token") : DASH],
    ["ended by", sample.finish_reason ?? DASH],
    ...(sample.source ? [["source", String(sample.source)]] : []),
    ...scoresOf(sample),
  ];
  return [
    make("h3", {}, ...verdictParts(sample), make("span", { class: "muted" }, ` · ${sample.prompt_id ?? ""}`)),
    figureList(figures),
    ...labelled("Prompt", sample.prompt),
    ...imagesOf(sample),
    ...responseOf(sample),
    ...labelled("Expected answer", sample.answer),
  ];
}
