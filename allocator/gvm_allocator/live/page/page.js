/* Puts the page together: asks, keeps what was answered, shows it, and says where no answer comes. */

const state = {
  token: "",
  job: "",
  by: "iteration",
  facts: { evaluationSets: [], traits: [] },
  progress: null,
  phase: null,
  secondsLeft: null,
  lines: [],
  revision: "",
  numRecorded: 0,
  numUnreadable: 0,
  plan: null,
  planVersion: null,
  samples: null,
  samplesVersion: null,
  evaluations: null,
  evaluationsVersion: null,
  varianceText: "",
  decisionTexts: [],
  findingTexts: [],
  progressAgeSeconds: null,
  serverSeconds: 0,
  answeredAt: null,
};
const MOST_LINES = 4000;
const charts = [
  ...CHARTS.map((chart) => new Chart({ ...chart, read: seriesContent })),
  new Chart({ ...REWARDS, section: "convergence", read: rewardHistogram }),
  ...PLAN_CHARTS.map((chart) => new Chart({ ...chart, section: "allocation", read: PLAN_CONTENT[chart.on_page] })),
];
const samples = new Samples((iteration) => askIfThere(`${runPath()}/samples?iteration=${iteration}`, state.token), () => state.facts.run);
const evaluations = new Evaluations();
const poll = new Poll(look, tellFailure);

const runPath = () => `v1/jobs/${encodeURIComponent(state.job)}/run`;

/** One look: the job's list where it is not known yet, the run's progress and new lines, what else has changed. */
async function look() {
  if (!state.token) return askForToken("");
  if (!state.job) {
    const { jobs } = await ask("v1/jobs", state.token);
    offer(jobs);
    if (!jobs.length) {
      tell("waiting", "Connected. The job has not started yet; its learner is waiting for the servers.");
      return POLL_MS;
    }
  }
  const job = state.job;
  const here = runPath();
  const after = state.lines.length ? last(state.lines).iteration : -1;
  const view = await ask(`${here}?after=${after}&revision=${encodeURIComponent(state.revision)}`, state.token);
  const [hasNewPlan, hasNewSamples] = [
    view.planVersion !== state.planVersion,
    view.samplesVersion !== state.samplesVersion,
  ];
  const plan = hasNewPlan && view.planVersion ? await askIfThere(`${here}/plan`, state.token) : null;
  const latest = hasNewSamples && view.samplesVersion ? await askIfThere(`${here}/samples`, state.token) : null;
  const hasNewEvaluations = view.evaluationsVersion !== state.evaluationsVersion;
  const compared = hasNewEvaluations && view.evaluationsVersion ? await askIfThere(`${here}/evaluations`, state.token) : null;
  if (job !== state.job) return 0; // another one was chosen meanwhile
  if (view.revision !== state.revision) await samples.recheck();
  const hasNewLines = take(view);
  if (hasNewPlan) Object.assign(state, { plan, planVersion: view.planVersion });
  if (hasNewSamples) Object.assign(state, { samples: latest, samplesVersion: view.samplesVersion });
  if (hasNewEvaluations) {
    Object.assign(state, { evaluations: compared, evaluationsVersion: view.evaluationsVersion });
    evaluations.draw(compared, Boolean(state.lines[0]?.sft));
  }
  show({ hasNewLines, hasNewPlan, hasNewSamples });
  return POLL_MS;
}

/** Keep what a view says; whether there are other lines than before. */
function take(view) {
  const { facts, progress, progressAgeSeconds, revision, numRecorded, numUnreadable } = view;
  Object.assign(state, { facts, progress, progressAgeSeconds, revision, numRecorded, numUnreadable });
  Object.assign(state, { phase: view.phase, secondsLeft: view.secondsLeft });
  Object.assign(state, { varianceText: view.varianceText, decisionTexts: view.decisionTexts, findingTexts: view.findingTexts });
  view.lines.forEach((line, at) => Object.assign(line, { derived: view.derived[at] }));
  state.answeredAt = new Date();
  state.serverSeconds = view.serverSeconds;
  const had = state.lines.length;
  if (view.isWhole) state.lines = view.lines;
  else state.lines.push(...view.lines);
  if (state.lines.length > MOST_LINES) state.revision = "thin out"; // the next answer has all of them again, fewer
  return view.lines.length > 0 || state.lines.length !== had;
}

function show({ hasNewLines, hasNewPlan, hasNewSamples }) {
  byId("token-form").hidden = true;
  byId("run").hidden = false;
  showOverview(state);
  byId("recorded").hidden = !state.lines.length && !state.plan && !state.samples;
  if (hasNewSamples) samples.draw(state.samples);
  if (isOver(state)) tellEnd();
  else tell("live", "Live, updated every 2 s.");
  if (hasNewLines || hasNewPlan || hasNewSamples) drawCharts();
}

/** Places first, then plots one after the other, so that the page answers keys and clicks in between. */
async function drawCharts(sections = null) {
  const due = charts.filter((chart) => !sections || sections.includes(chart.definition.section));
  for (const chart of due) chart.take(chart.definition.read(chart.definition, state));
  for (const chart of due) {
    chart.draw();
    await new Promise((resolve) => setTimeout(resolve, 0));
  }
}

/** The status line: a screen reader hears of it when it changes, so it has no clock but of the last answer. */
function tell(kind, text) {
  say("connection", text).dataset.state = kind;
}

/** Say what went wrong; how long to wait, Infinity for until something is entered. */
function tellFailure(error, wait) {
  if (state.phase && !isOver(state)) showOverview(Object.assign(state, { phase: lostPhase(state) }));
  if (state.phase?.name === "Interrupted" && !state.phase.isPast) showOverview(Object.assign(state, { phase: lastSeen(state) }));
  if (error instanceof Refused && error.status === 401) {
    return askForToken(state.token ? "The token was rejected: it is not this job’s. Paste the whole address that gvm printed." : "");
  }
  if (error instanceof Refused && error.status === 404) {
    Object.assign(state, { job: "", revision: "", lines: [] });
    tell("away", `The job no longer exists: ${error.message}.`);
  } else if (error instanceof Refused) {
    tell("away", `The allocator answers ${error.status}: ${error.message}. Next try in ${duration(wait / 1000)}.`);
  } else if (error instanceof Away) {
    return tellAway();
  } else {
    tell("away", `This page has a problem: ${error.message}. Reload it.`);
    throw error;
  }
  return wait;
}

const tellEnd = () => tell("ended", `The run has ${state.phase.name === "Succeeded" ? "finished" : "stopped"}. ${REPORT_HINT}`);

/** Keeps asking, because a resumed run answers at the same address. */
function tellAway() {
  if (isOver(state) && state.phase.name !== LOST && !state.phase.isPast) tellEnd();
  else tell("away", `No answer${state.answeredAt ? ` since ${clock(state.answeredAt)}` : ""}. This page keeps trying.`);
  return POLL_MS;
}

function askForToken(why) {
  tell("waiting", why ? "The token was rejected." : "Waiting for the token.");
  say("token-why", why || "The token gives access to the run’s data.");
  const form = byId("token-form");
  byId("run").hidden = true;
  if (form.hidden) {
    form.hidden = false;
    byId("token").focus();
  }
  return Infinity;
}

/** The jobs that the token opens; where there are several, one is chosen. */
function offer(jobs) {
  const select = byId("jobs");
  select.replaceChildren(...jobs.map((job) => make("option", { value: job }, job)));
  byId("choose").hidden = jobs.length < 2;
  state.job = jobs[0] ?? "";
}

function start() {
  byId("token-form").addEventListener("submit", (event) => {
    event.preventDefault();
    state.token = byId("token").value.trim().replace(/^.*#token=/, "");
    rememberToken(state.token);
    poll.soon();
  });
  byId("jobs").addEventListener("change", (event) => {
    Object.assign(state, {
      job: event.target.value,
      revision: "",
      lines: [],
      planVersion: null,
      samplesVersion: null,
      plan: null,
      samples: null,
      evaluationsVersion: undefined,
    });
    poll.soon();
  });
  byId("progress-by").addEventListener("change", (event) => {
    state.by = event.target.value;
    drawCharts(["convergence"]);
  });
  window.addEventListener("hashchange", () => {
    const before = state.token;
    state.token = takeToken();
    if (state.token !== before) poll.soon();
  });
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => drawCharts());
  state.token = takeToken();
  poll.soon();
}

start();
