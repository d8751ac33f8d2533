"""The sorting example: how its prompts and supervised responses are drawn, and its verifier."""

import itertools
import random
from collections import Counter
from typing import Any

import pytest
from example_scripts import EXAMPLES, example_rows

from gvm_api.load import load_job

pytestmark = pytest.mark.slow

EXAMPLE = "sorting"
SPLITS = ("train", "tune", "eval")
RIGHT = "16345278>12345678"  # of 61345278


def test_the_files_hold_as_many_prompts_of_each_class_as_the_script_says(generate: dict[str, Any]) -> None:
    for split, per_class in generate["SPLITS"].items():
        prompts = [row["prompt"] for row in example_rows(EXAMPLE, split)]
        assert Counter((len(digits), generate["swaps_needed"](digits)) for digits in prompts) == per_class


def test_swaps_needed_agrees_with_a_search_for_the_shortest_way(generate: dict[str, Any]) -> None:
    distance, frontier = {"12345": 0}, ["12345"]
    for digits in frontier:  # a breadth-first search: the list grows while it is read
        for i, j in itertools.combinations(range(5), 2):
            swapped = list(digits)
            swapped[i], swapped[j] = swapped[j], swapped[i]
            if "".join(swapped) not in distance:
                distance["".join(swapped)] = distance[digits] + 1
                frontier.append("".join(swapped))
    assert len(distance) == 120
    assert {digits: generate["swaps_needed"](digits) for digits in distance} == distance


def test_useful_swaps_are_those_that_reduce_the_swaps_needed(train_policy: dict[str, Any]) -> None:
    needed, swapped = train_policy["swaps_needed"], train_policy["swapped"]
    for permutation in itertools.permutations("12345"):
        digits = "".join(permutation)
        nearer = {
            (i, j)
            for i, j in itertools.combinations(range(5), 2)
            if needed(swapped(digits, i, j)) == needed(digits) - 1
        }
        assert set(train_policy["useful_swaps"](digits)) == nearer


def test_drawn_responses_are_correct_and_short_and_differ(train_policy: dict[str, Any], verify: Any) -> None:
    rng = random.Random(0)
    drawn = [train_policy["draw_derivation"](rng, "23456718") for _ in range(100)]  # one cycle of seven digits
    assert all(verify(response, "23456718") for response in drawn)
    assert {response.count(">") + 1 for response in drawn} == {6}
    assert len(set(drawn)) > 90


def test_supervised_lists_avoid_held_out_ones(train_policy: dict[str, Any]) -> None:
    rng = random.Random(0)
    held_out = {train_policy["draw_list"](rng, (8, 3)) for _ in range(5000)}
    assert 1700 < len(held_out) < 1960  # there are 1960 lists of this class
    drawn = {train_policy["draw_prompt"](rng, held_out, train_policy["CLASS_WEIGHTS"]) for _ in range(200)}
    assert not drawn & held_out
    assert any(train_policy["swaps_needed"](digits) == 3 for digits in drawn)


@pytest.mark.parametrize(
    ("completion", "why"),
    [
        ("", "nothing"),
        ("12345678", "two swaps at once"),
        ("16345278>16345278>12345678", "a step without a swap"),
        ("16345278", "not in order"),
        ("16345278>12345678>", "goes on after the end"),
        (">16345278>12345678", "an empty list"),
        ("61345278>16345278>12345678", "begins with the prompt"),
        ("16345278>12345678\n", "a line's end"),
        ("16345278 12345678", "no separator"),
        ("1634527>12345678", "a digit short"),
        ("16345228>12345678", "a digit twice"),
        ("16345278>123456789", "a digit more"),
    ],
)
def test_a_wrong_response_is_rejected(verify: Any, completion: str, why: str) -> None:
    assert verify(RIGHT, "61345278") is True
    assert verify(completion, "61345278") is False, why


def test_as_many_swaps_as_digits_are_too_many(verify: Any) -> None:
    assert verify("123", "213") is True
    assert verify("123>213>123", "213") is False
    assert verify("132>312>321>123", "123") is False
    assert verify("32145678>12345678>21345678>12345678>13245678>12345678>12435678>12345678", "23145678") is False


def test_changing_any_character_of_a_correct_response_makes_it_wrong(verify: Any) -> None:
    for position in range(len(RIGHT)):
        for character in ("", *"0123456789>#x \n"):
            edited = RIGHT[:position] + character + RIGHT[position + 1 :]
            assert verify(edited, "61345278") is (edited == RIGHT), edited


def test_garbage_is_wrong_and_never_raises_an_error(verify: Any) -> None:
    rng = random.Random(0)
    alphabet = "123456789>>>0 -#\n\0\ud800é漢٣"
    for _ in range(5000):
        garbage = "".join(rng.choices(alphabet, k=rng.randrange(100)))
        for answer in ("61345278", "1", "", garbage[:9]):
            assert verify(garbage, answer) in (True, False)
        assert verify(garbage, "61345278") is False
    assert verify("1" * 1_000_000, "61345278") is False
    assert verify(">" * 1_000_000, "61345278") is False


def test_random_swaps_sort_fewer_than_one_list_in_500(train_policy: dict[str, Any]) -> None:
    rng, num_sorted = random.Random(0), 0
    prompts = [row["prompt"] for row in example_rows(EXAMPLE, "train")]
    for digits in [digits for digits in prompts if train_policy["swaps_needed"](digits) == 3] * 10:
        for _ in range(7):
            digits = train_policy["swapped"](digits, *sorted(rng.sample(range(8), 2)))
            if digits == "12345678":
                num_sorted += 1
                break
    assert num_sorted < 20


def test_every_response_fits_the_sampling_limit(train_policy: dict[str, Any]) -> None:
    digits = max((row["prompt"] for row in example_rows(EXAMPLE, *SPLITS)), key=len)
    # There is at most one list fewer than digits. After each list comes a separator or the end token.
    longest = (len(digits) - 1) * (len(digits) + 1)
    assert longest == train_policy["MAX_RESPONSE_TOKENS"]
    assert load_job(EXAMPLES / "sorting.yaml").spec.rollout.max_response_tokens == longest
