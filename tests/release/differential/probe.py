"""Runs inputs through the release that is on PYTHONPATH: `probe.py KIND INPUTS RESULTS`.

Each result has a `value`, or an `error` if the release cannot use the input. Imports are late, because releases have
different modules.
"""

import json
import os
import signal
import sys
import types
from functools import cache
from importlib.util import find_spec
from pathlib import Path

CPU_SECONDS = 20
"""For one answer. Earlier releases do not finish some formulas."""


class TooSlow(BaseException):
    """math-verify catches every Exception."""


def signatures(case):
    """What each named parameter of a reward function gets."""
    from gvm_trainer.rewards.python import PythonReward

    module = sys.modules["generated"] = types.ModuleType("generated")
    exec(f"seen = {{}}\ndef f({case['parameters']}):\n    seen.update(locals())\n    return [1]", vars(module))
    reward, context = PythonReward("generated:f", **case.get("settings", {})), []
    if find_spec("gvm_trainer.rewards.context"):
        from gvm_trainer.rewards.context import Context

        row = {"data_source": "sums", "solution": "column", "reward_model": {"ground_truth": case["ground_truth"]}}
        context = [Context(question="question", row=row, token_ids=[1])]
    reward("response", "7", *context)
    received = {name: repr(value) for name, value in module.seen.items() if name != "kwargs"}
    return {"value": received, "warnings": list(getattr(reward, "warnings", {}).values())}


def calls(case):
    """The arguments that a tool gets."""
    chat, tokenizer = chat_format(case["template"])
    parameters = {"type": "object", "properties": {"a": case["schema"]}}
    tools = [{"type": "function", "function": {"name": "f", "parameters": parameters}}]
    opening = chat.opening([{"role": "user", "content": "Go."}], tools, {}).text
    (call,) = chat.read(tokenizer.encode(case["turn"] + tokenizer.eos_token), after=opening, tools=tools)["tool_calls"]
    return {"value": call["function"]["arguments"]["a"]}


def rows(case):
    """The prompt and the answer that a row becomes."""
    import gvm_trainer.prompts as prompts

    if not hasattr(prompts, "load_prompts"):
        import gvm_trainer.prompts.prompt_set as prompts
    if not hasattr(prompts, "load_prompts"):
        import gvm_trainer.prompts.loading as prompts

    Path(case["file"]).write_text(case["text"])
    spec = job(dataset={"path": case["file"], "maxPromptTokens": 4096} | case.get("settings", {}))
    training, _ = prompts.load_prompts(spec, tokenizer_for("qwen2_5"))
    prompt = training.prompts[0]
    return {"value": {"prompt": prompt.text, "answer": prompt.answer}, "warnings": getattr(training, "warnings", [])}


def answers(case):
    """Whether `math` accepts a response."""
    reward = math_reward()
    if hasattr(reward, "asked"):
        reward = reward.asked(case.get("question", ""))
    signal.setitimer(signal.ITIMER_VIRTUAL, CPU_SECONDS, 0.1)  # repeated, because a library may swallow TooSlow
    try:
        return {"value": bool(reward(case["response"], case["answer"]))}
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)


@cache
def math_reward():
    from gvm_trainer.rewards.math import MathReward

    reward = MathReward()
    assert reward(r"\boxed{(x+1)^2}", "x^2+2x+1")  # its imports must not count towards the time limit
    return reward


def job(**sections):
    from gvm_api.spec import JobSpec

    algorithm = {"promptsPerIteration": 1, "updatesPerIteration": 1}
    usual = {"model": {"path": "policy"}, "algorithm": algorithm, "evaluation": {"datasets": []}}
    return JobSpec.model_validate(usual | sections)


@cache
def chat_format(template):
    from gvm_trainer.environments.chat_format import ChatFormat

    spec = job(dataset={"path": "rows.jsonl"}, environment={"tools": ["generated:f"]})
    return ChatFormat(spec, tokenizer_for(template)), tokenizer_for(template)


@cache
def tokenizer_for(template):
    """One token per byte, with the chat template of a real model."""
    from tokenizers import Tokenizer, decoders, models, pre_tokenizers
    from transformers import PreTrainedTokenizerFast
    from trl import chat_template_utils

    vocabulary = {token: index for index, token in enumerate(sorted(pre_tokenizers.ByteLevel.alphabet()))}
    backend = Tokenizer(models.BPE(vocabulary, []))
    backend.pre_tokenizer, backend.decoder = pre_tokenizers.ByteLevel(add_prefix_space=False), decoders.ByteLevel()
    end = {"glm4moe": "<|observation|>", "llama3_1": "<|eot_id|>"}.get(template, "<|im_end|>")
    tokenizer = PreTrainedTokenizerFast(tokenizer_object=backend, eos_token=end, bos_token="<s>")
    tokenizer.chat_template = getattr(chat_template_utils, f"{template}_chat_template")
    return tokenizer


def give_up(*_):
    raise TooSlow


def main(kind, inputs, output):
    import gvm_trainer

    assert Path(gvm_trainer.__file__).parents[1] in map(Path, os.environ["PYTHONPATH"].split(os.pathsep))
    signal.signal(signal.SIGVTALRM, give_up)
    probe, results = globals()[kind], []
    for case in json.loads(Path(inputs).read_text()):
        try:
            results.append(probe(case))
        except (Exception, TooSlow) as error:  # noqa: BLE001 - the error is the result
            results.append({"error": repr(error)})
    Path(output).write_text(json.dumps(results))


if __name__ == "__main__":
    main(*sys.argv[1:])
