"""Records of a run whose reward is a length penalty: the accuracy stays 0 while the mean reward changes."""

import json

from gvm_api.iteration import EvaluationScore, IterationRecord
from gvm_runs.directory import RunDirectory
from gvm_runs.figures.evaluations import EvaluationResults, SetResults

NUM_PROMPTS = 40


def graded_results(mean):
    rewards = {str(at): mean + (-1) ** at for at in range(NUM_PROMPTS)}
    results = SetResults(accuracies=dict.fromkeys(rewards, 0.0), rewards=rewards)
    estimate = results.reward_estimate()
    size = {"num_prompts": NUM_PROMPTS, "num_rows": NUM_PROMPTS, "samples": 1, "response_tokens_mean": 7.0}
    return results, EvaluationScore(
        accuracy=0.0, reward_mean=mean, reward_interval=(estimate.low, estimate.high), **size
    )


def write_graded_run(folder, means, *, metric="reward", seed=0, sets=("test",), **sections):
    run, lines = RunDirectory(folder), []
    run.evaluations.mkdir(parents=True)
    spec = {
        "model": {"path": "m"},
        "dataset": {"path": "d"},
        "algorithm": {"name": "grpo", "maxIterations": len(means) - 1, "seed": seed},
        "evaluation": {"metric": metric, "datasets": [{"name": name, "path": name} for name in sets]},
    }
    job = {"apiVersion": "gvm.rlhflow.dev/v1alpha1", "kind": "GVMTrainingJob", "metadata": {"name": "graded"}}
    run.job.write_text(json.dumps(job | {"spec": spec | sections}))
    for at, mean in enumerate(means):
        results, score = graded_results(mean)
        recorded = EvaluationResults(iteration=at, sets=dict.fromkeys(sets, results))
        run.evaluation_results(at).write_text(recorded.model_dump_json())
        totals = {"samples_total": 100 * at, "tokens_total": 1000 * at, "seconds": {"train": 3.0, "total": 4.0}}
        lines.append(IterationRecord(iteration=at, step=2 * at, eval=dict.fromkeys(sets, score), **totals))
        if at:
            (run.checkpoint(at) / "model").mkdir(parents=True)
    run.metrics.write_text("".join(f"{line.to_json()}\n" for line in lines))
    return run
