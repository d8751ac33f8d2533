"""The wrong results of earlier releases that have been corrected. No other result may change.

Each function takes an input, the earlier value and today's, and names the correction that explains the difference.
"""

import json
import re

JSON_TYPES = {
    "string": [str],
    "integer": [int],
    "number": [int, float],
    "boolean": [bool],
    "array": [list],
    "object": [dict],
}


def signatures(case, before, now):
    changed = {name for name in before if before[name] != now[name]}
    if "'response'" in [before.get(name) for name in ("prompt", "prompts", "completions", "reference", "y_true")]:
        responses = [now.get(name) for name in ("completion", "completions", "prediction", "y_pred")]
        if "'response'" in responses or "['response']" in responses:
            return "the response went to a parameter whose name asks for something else"
    defaults = dict(re.findall(r"(\w+)=([^,]+)", case["parameters"]))
    settings = {name for name in changed if defaults.get(name) not in (None, "None", "''")}
    if settings and all(now[name] == defaults[name] for name in settings):
        return "a setting such as target=200 was overwritten"
    if any(name in defaults and now[name] == "'7'" for name in changed & {"solution", "expected"}):
        return "an optional second parameter did not get the answer"
    if "solution_str" in before and all(
        name in ("data_source", "extra_info") and before[name] == "None" for name in changed
    ):
        return "a function for verl did not get its row"
    return None


def calls(case, before, now):
    schema = case["schema"]
    declared = JSON_TYPES[schema["type"]] + [type(None)] * schema.get("nullable", False)
    if type(before) not in declared and type(now) in declared:
        return "an argument did not have its declared type"
    is_untyped_format = case["template"] in ("qwen3_5_think", "glm4moe")
    if is_untyped_format and type(before) not in declared and repr(now) == repr(as_json_or_text(case["written"])):
        return "an argument that cannot have its declared type differed from what vLLM passes in serving"
    if is_untyped_format and (type(before), type(now)) == (float, int) and before == now:
        return "a whole number was a float, whereas vLLM passes an integer in serving"
    if is_untyped_format and schema.get("nullable") and before in ("null", "None") and now is None:
        return "an optional text could not be null"
    if schema["type"] == "string" and now == case["written"]:
        return "a text did not reach the tool as the model wrote it"
    return None


def as_json_or_text(text):
    try:
        return json.loads(text)
    except ValueError:
        return text


def rows(case, before, now):
    is_whole_number = before["answer"] == f"{now['answer']}.0"
    if before["prompt"] == now["prompt"] and is_whole_number:
        return "the number 7.0 did not equal the response 7"
    has_lost_message = '"developer"' in case["text"] and "Be brief." not in before["prompt"]
    if has_lost_message and "Be brief." in now["prompt"] and (is_whole_number or before["answer"] == now["answer"]):
        return "a developer message did not reach the model"
    return None


def answers(case, _before, now):
    if "looks_like" in case and not now:
        return f"accepting this response also accepted {case['looks_like']}"
    return "the verdict contradicted the response's label" if now == case["is_right"] else None
