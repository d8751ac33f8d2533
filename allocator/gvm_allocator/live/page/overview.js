/* The top of the page: what the run is, where it stands, and how long it takes. */

/** What each stage of the loop does, for who waits for it. */
const STAGES = {
  "": ["Starting", "The learner is loading the model and waiting for the servers."],
  resuming: ["Resuming", "The learner is restoring its last checkpoint."],
  "first sync": ["First weight sync", "The learner is sending its weights to the servers and checking that both agree."],
  evaluate: ["Evaluating", "The servers are answering held-out prompts."],
  sft: ["Supervised fine-tuning", "The learner is training on the worked examples."],
  pilot: ["Sampling, first stage", "New prompts get a few samples, which show how hard they are."],
  grad_norms: ["Gradient norms", "The learner is measuring the gradients of the accepted samples."],
  plan: ["Planning", "The run is deciding which prompts are worth sampling."],
  main: ["Sampling", "The servers are generating responses, and the reward is judging them."],
  score: ["Scoring", "The learner is computing what the updates need."],
  train: ["Training", "The learner is updating the model."],
  sync: ["Syncing weights", "The learner is sending the new weights to the servers and checking that both agree."],
  records: ["Recording", "The iteration’s results are being written."],
  checkpoint: ["Checkpointing", "A checkpoint is being written, from which the run can resume."],
  saving: ["Saving", "The trained model is being written."],
  uploading: ["Uploading", "The last checkpoint and the model are being sent to storage.mirror."],
};

const REPORT_HINT = "For its results, see report.html in the run directory, which gvm report writes.";

/** The allocator stops with the run, and a tab in the background misses the end. */
const lostPhase = ({ lines }) => ({
  name: LOST,
  title: `The run has ended, or cannot be reached`,
  message: `The last iteration seen was ${count(last(lines).iteration ?? 0)}. ${REPORT_HINT} If it is resumed, this page goes on.`,
});

/** A run that has stopped may have been resumed since, unseen by a tab in the background. */
const lastSeen = ({ phase, answeredAt }) => ({
  ...phase,
  title: `${phase.title}, when last seen at ${clock(answeredAt)}`,
  isPast: true,
});

/** Iterations that there are to be: the learner's word, or the job's. */
const maxIterations = (state) => state.progress.maxIterations || state.facts.maxIterations || 0;

function showOverview(state) {
  const { facts, phase } = state;
  say("name", state.job);
  document.title = `${state.job} · GVM training`;
  const badge = say("phase", phase.name);
  badge.dataset.phase = phase.name;
  badge.classList.toggle("warned", state.findingTexts.length > 0);
  badge.hidden = false;
  say("facts", factsText(facts));
  const [title, help] = stageText(state);
  say("stage", title);
  sayOrHide("stage-help", help);
  showBars(state);
  sayOrHide("time-left", timeText(state));
  sayOrHide("message", messageText(state));
  sayOrHide("findings", state.findingTexts.map((text) => `⚠ ${text}`).join("\n\n"));
  showSpending(state);
  showNumbers(state);
  sayOrHide("notes", notesText(state));
}

const factsText = (facts) => [facts.model && `model ${facts.model}`, facts.algorithm].filter(Boolean).join(" · ");

function stageText({ phase, progress, lines }) {
  if (phase.title) return [phase.title, phase.message];
  if (phase.name === "Starting" && progress.phase !== "Starting") return STAGES[""]; // the report is a former learner's
  if (phase.name === "Succeeded" && last(lines).step === 0 && (last(lines).iteration || !progress.sft))
    return ["Done, without an update", `The run has finished, but no update was made; the model is unchanged${progress.sft ? " since SFT" : ""}.`];
  if (phase.name === "Succeeded") return ["Done", "The run has finished, and the trained model is saved."];
  if (phase.name === "Failed")
    return ["Failed", "The run has ended without a trained model. The learner’s log says why."];
  const [title, help] = STAGES[progress.stage] ?? [words(progress.stage), ""];
  if (progress.stage === "evaluate" && !lines.length)
    return ["Evaluating", `The model is being evaluated ${progress.sft ? "after SFT" : "before training"}.`];
  return [title, help];
}

function showBars(state) {
  const { phase, progress } = state;
  const total = maxIterations(state);
  const done = phase.title ? (last(state.lines).iteration ?? 0) : progress.iteration;
  const fraction = progress.stageFraction;
  const bar = byId("stage-bar");
  bar.parentElement.hidden = !["Starting", "Running"].includes(phase.name);
  byId("run-bar").parentElement.hidden = phase.name === "Restarting";
  if (isNumber(fraction)) bar.value = fraction;
  else bar.removeAttribute("value");
  say("stage-text", isNumber(fraction) ? percent(fraction, 0) : "");
  const sft = total ? null : progress.sft; // a job of sft alone
  const [step, steps, unit] = sft ? [sft.step, sft.maxSteps, "SFT step"] : [done, total, "iteration"];
  byId("run-bar").value = steps ? step / steps : 0;
  say("run-text", steps ? `${count(step)} of ${counted(steps, unit)} done` : `${counted(step, unit)} done`);
}

function timeText({ phase, secondsLeft, lines }) {
  const elapsed = last(lines).elapsed_seconds;
  if (["Succeeded", "Collapsed"].includes(phase.name) && isNumber(elapsed)) return `took ${duration(elapsed)}`;
  return phase.name === "Running" && isNumber(secondsLeft) ? `about ${duration(secondsLeft)} left` : "";
}

function waitingText({ who, target, cause, since }, now) {
  return `${who} has been waiting for ${target} for ${duration(Math.max(0, now - since))}: ${cause}.`;
}

function messageText(state) {
  const { phase, progress, progressAgeSeconds: age } = state;
  if (phase.title) return "";
  const silent = phase.name === "Not reporting";
  const parts = [
    phase.message || progress.message,
    progress.waiting && waitingText(progress.waiting, state.serverSeconds),
    silent &&
      !isNumber(age) &&
      "The learner has not reported since the allocator started. This page shows what it reported before.",
    silent &&
      isNumber(age) &&
      `The learner has not reported for ${duration(age)}. If it restarts, it continues from its last checkpoint.`,
    state.numUnreadable && `Ignored: ${counted(state.numUnreadable, "incomplete record")}.`,
  ];
  return parts
    .filter(Boolean)
    .map((part) => (/[.!?…]$/.test(part) ? part : `${part}.`))
    .join(" ");
}

function mirrorText({ iteration, message }) {
  const has = isNumber(iteration) ? `iteration ${count(iteration)}` : "no checkpoint yet";
  return `the mirror has ${has}${message ? `, and its last upload failed: ${message}` : ""}`;
}

/** What has no curve of its own. */
function notesText(state) {
  const lines = trained(state);
  const newest = last(lines);
  if (!lines.length) return "";
  const sum = (name) => lines.reduce((total, line) => total + (line[name] ?? 0), 0);
  const whole = lines.length + 1 >= state.numRecorded;
  const synced = lines.findLast((line) => isNumber(line.parity_mean_abs));
  const parts = [
    synced &&
      `Servers and learner differ by ${short(synced.parity_mean_abs)} nats per token`,
    whole && `samples not judged: ${counted(sum("num_timeouts"), "timeout")}, ${counted(sum("num_errors"), "error")}`,
    isNumber(newest.num_prompts_dropped) &&
      `${counted(newest.num_prompts_dropped, "training prompt")} dropped as too long`,
    whole &&
      isNumber(newest.num_retries_rollout) &&
      counted(sum("num_retries_rollout") + sum("num_retries_allocator"), "repeated request"),
    newest.tool_error_message && `${counted(newest.num_tool_errors, "tool call")} failed: ${newest.tool_error_message}`,
    newest.mirror && mirrorText(newest.mirror),
  ];
  return `${parts.filter(Boolean).join(" · ")}.`;
}
