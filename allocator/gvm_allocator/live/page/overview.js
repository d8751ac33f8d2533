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
  plan: ["Planning", "The allocator is deciding which prompts are worth sampling, and when each has enough samples."],
  main: ["Sampling", "The servers are generating responses, and the reward is judging them."],
  score: ["Scoring", "The learner is computing what the allocation and the updates need."],
  train: ["Training", "The learner is updating the model."],
  sync: ["Syncing weights", "The learner is sending the new weights to the servers and checking that both agree."],
  records: ["Recording", "The iteration’s results are being written."],
  checkpoint: ["Checkpointing", "A checkpoint is being written, from which the run can resume."],
  saving: ["Saving", "The trained model is being written."],
  uploading: ["Uploading", "The last checkpoint and the model are being sent to storage.mirror."],
};

const SILENT_SECONDS = 20;

/** Iterations that there are to be: the learner's word, or the job's. */
const maxIterations = (state) => state.progress.maxIterations || state.facts.maxIterations || 0;

function showOverview(state) {
  const { facts, progress } = state;
  say("name", state.job);
  document.title = `${state.job} · GVM training`;
  const badge = say("phase", progress.phase);
  badge.dataset.phase = progress.phase;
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

/** A policy that chooses among the prompts can have fewer samples than prompts. */
const budgetText = (perPrompt) =>
  perPrompt < 1
    ? `1 sample per ${Number((1 / perPrompt).toPrecision(3))} prompts`
    : `${perPrompt} sample${perPrompt === 1 ? "" : "s"} per prompt`;

const factsText = (facts) =>
  [
    facts.model && `model ${facts.model}`,
    facts.algorithm,
    facts.policy && `allocation ${facts.policy}`,
    facts.samplesPerPrompt && budgetText(facts.samplesPerPrompt),
    facts.promptsPerIteration && `${counted(facts.promptsPerIteration, "prompt")} per iteration`,
    facts.namespace && `namespace ${facts.namespace}`,
  ]
    .filter(Boolean)
    .join(" · ");

function stageText({ progress, lines }) {
  if (progress.phase === "Succeeded" && last(lines).step === 0)
    return ["Done, without an update", `The run has finished, but no update was made; the model is unchanged${progress.sft ? " since SFT" : ""}.`];
  if (progress.phase === "Succeeded") return ["Done", "The run has finished, and the trained model is saved."];
  if (progress.phase === "Failed")
    return ["Failed", "The run has ended without a trained model. The learner’s log says why."];
  const [title, help] = STAGES[progress.stage] ?? [words(progress.stage), ""];
  if (progress.stage === "evaluate" && !lines.length)
    return ["Evaluating", `The model is being evaluated ${progress.sft ? "after SFT" : "before training"}.`];
  return [title, help];
}

function showBars({ progress, ...state }) {
  const total = maxIterations({ progress, ...state });
  const fraction = progress.stageFraction;
  const bar = byId("stage-bar");
  bar.parentElement.hidden = isOver({ progress });
  if (isNumber(fraction)) bar.value = fraction;
  else bar.removeAttribute("value");
  say("stage-text", isNumber(fraction) ? percent(fraction, 0) : "");
  byId("run-bar").value = total ? progress.iteration / total : 0;
  say(
    "run-text",
    total ? `iteration ${count(progress.iteration)} of ${count(total)}` : `iteration ${count(progress.iteration)}`,
  );
}

/** By the mean of the last iterations; what the current one has spent already is taken off. */
function timeText(state) {
  const lines = trained(state);
  const newest = last(state.lines);
  if (isOver(state)) return isNumber(newest.elapsed_seconds) ? `took ${duration(newest.elapsed_seconds)}` : "";
  const recent = lines
    .slice(-8)
    .map((line) => line.seconds?.total)
    .filter(isNumber);
  const left = maxIterations(state) - state.progress.iteration;
  if (!recent.length || left <= 0) return "";
  const mean = recent.reduce((sum, seconds) => sum + seconds, 0) / recent.length;
  const spent = isNumber(newest.time) ? Math.min(mean, Math.max(0, state.serverSeconds - newest.time)) : 0;
  return `about ${duration(left * mean - spent)} left · ${duration(mean)} per iteration`;
}

function waitingText({ who, target, cause, since }, now) {
  return `${who} has been waiting for ${target} for ${duration(Math.max(0, now - since))}: ${cause}.`;
}

function messageText(state) {
  const { progress, progressAgeSeconds: age } = state;
  const silent = !isOver(state) && isNumber(age) && age > SILENT_SECONDS;
  const parts = [
    progress.message,
    progress.waiting && waitingText(progress.waiting, state.serverSeconds),
    progress.phase === "Running" &&
      !isNumber(age) &&
      "The learner has not reported since the allocator started. This page shows what it reported before.",
    silent &&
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
