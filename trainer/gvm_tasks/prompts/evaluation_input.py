"""Checksums of what an evaluation measures: a set's rows, and the settings that its scores depend on."""

import hashlib
import json

from gvm_api.job_file import changes
from gvm_api.job_file.copies import public
from gvm_api.spec import EvaluationDataset, JobSpec
from gvm_api.spec.affects import Affects
from gvm_runs.inputs import EvaluationInput
from gvm_tasks.prompts.problems import Problems


def evaluation_input(spec: JobSpec, data: EvaluationDataset, problems: Problems) -> EvaluationInput:
    """The record of the set `data`, which has these problems."""
    dataset = spec.dataset if (source := data.source_in(spec.dataset)) is None else spec.dataset.sets[source]
    reads_rows = spec.environment is not None or not all(part.is_built_in for part in spec.reward.resolved_parts)
    rows, held_out = hashlib.sha256(), {}
    for problem in problems:
        row = problems.prompt(problem, source="").row if reads_rows else {}
        cells = {name: cell for name, cell in row.items() if cell is not None}
        rows.update(_encode([problem.id, problem.texts, problem.answer, problem.variables, problem.tools, cells]))
        if data.hold_out is not None:
            held_out[problems.first_numbers.get(problem.number, problem.number)] = problem.fingerprint
    settings = [
        [data.samples, data.temperature, data.top_p, data.max_response_tokens or spec.rollout.max_response_tokens],
        [spec.rollout.stop, spec.rollout.stop_token_ids, dataset.max_prompt_tokens, dataset.max_image_pixels],
        [dataset.system_prompt, dataset.prompt_template, dataset.use_chat_template],
        [spec.model.chat_template, spec.model.chat_template_kwargs, spec.model.processor_kwargs],
        [problems.rewards, _scoring_settings(spec)],
        *([data.top_k] if data.top_k else []),
    ]
    checksum = hashlib.sha256(_encode(settings)).hexdigest()
    record = EvaluationInput(rows=rows.hexdigest(), settings=checksum, held_out=held_out)
    texts = {"dataset": [dataset.system_prompt, dataset.prompt_template], **_scoring_settings(spec)}
    return record if public(texts, "spec") == texts else record.hardened()


def _scoring_settings(spec: JobSpec) -> dict[str, object]:
    """What decides a response's reward, without addresses and limits."""
    return {
        field: value
        for field, affects, value in changes.settings(spec)
        if affects is Affects.LEARNING and field.startswith(("reward.", "environment."))
    }


def _encode(value: object) -> bytes:
    return json.dumps(value, sort_keys=True, default=str).encode()
