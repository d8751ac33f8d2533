"""The countdown example: how its puzzles and solutions are drawn, and its verifier."""

import random
from collections import Counter
from typing import Any

import pytest
from example_scripts import EXAMPLES, example_rows

from gvm_api.load import load_job

pytestmark = pytest.mark.slow

EXAMPLE = "countdown"
SPLITS = ("train", "tune", "eval")
PUZZLE = "16:753"
RIGHT = "7*3=21,21-5=16"


def parsed(generate: dict[str, Any], prompt: str) -> Any:
    target, numbers = prompt.split(":")
    return generate["Puzzle"](int(target), tuple(map(int, numbers)))


def test_the_numbers_come_in_descending_order_so_that_a_puzzle_has_only_one_prompt() -> None:
    for row in example_rows(EXAMPLE, *SPLITS):
        numbers = row["prompt"].partition(":")[2]
        assert list(numbers) == sorted(numbers, reverse=True)


def test_the_files_hold_as_many_prompts_of_each_class_as_the_script_says(generate: dict[str, Any]) -> None:
    for split, per_class in generate["SPLITS"].items():
        puzzles = [parsed(generate, row["prompt"]) for row in example_rows(EXAMPLE, split)]
        assert Counter(map(generate["class_of"], puzzles)) == per_class


def test_with_a_difference_the_target_is_the_sum_minus_twice_one_of_the_numbers(generate: dict[str, Any]) -> None:
    puzzles = [parsed(generate, row["prompt"]) for row in example_rows(EXAMPLE, *SPLITS)]
    differences = [puzzle for puzzle in puzzles if generate["class_of"](puzzle).startswith("-")]
    assert len(differences) == 2160
    for target, numbers in differences:
        assert target in {sum(numbers) - 2 * number for number in numbers}


def test_makeable_combines_the_numbers_in_every_order(generate: dict[str, Any]) -> None:
    makeable = generate["makeable"]
    assert makeable((2, 3, 7), "++") == {12}
    assert makeable((2, 3, 7), "+-") == {2, 6, 8}  # 7-(2+3), 7+2-3 and 7+3-2; 2+3-7 is negative
    assert makeable((2, 3, 7), "+*") == {13, 17, 23, 20, 27, 35}
    assert makeable((50, 50), "+") == frozenset(), "results above 99 are not allowed"
    assert makeable((5, 5), "-") == frozenset(), "nor is zero"


def test_a_puzzle_belongs_to_the_first_class_that_solves_it_and_to_none_without_a_solution(
    generate: dict[str, Any],
) -> None:
    class_of = generate["class_of"]
    assert class_of(parsed(generate, "14:5432")) == "+++"
    assert class_of(parsed(generate, "10:5432")) == "-++"
    assert class_of(parsed(generate, "25:5432")) == "++*"  # (2+3)*4+5
    with pytest.raises(ValueError, match="puzzle: 7:5432 is of no class"):
        class_of(parsed(generate, "7:5432"))  # only 3*2+5-4 does it, with three different operations


def test_drawn_solutions_are_correct_and_differ(generate: dict[str, Any], verify: Any) -> None:
    rng = random.Random(0)
    for operations in generate["TRAIN_PER_CLASS"]:
        drawn = [generate["draw_puzzle"](rng, operations, for_prompts=True) for _ in range(100)]
        assert all(verify(",".join(steps), str(puzzle)) for puzzle, steps in drawn)
        assert {len(steps) for _, steps in drawn} == {len(operations)}
    ways = {",".join(generate["draw_solution"](rng, (9, 7, 5, 3), "+++")) for _ in range(100)}
    assert len(ways) > 60, "there are 144"


def test_supervised_puzzles_are_in_no_prompt_file(train_policy: dict[str, Any], generate: dict[str, Any]) -> None:
    assert all(generate["is_for_prompts"](parsed(generate, row["prompt"])) for row in example_rows(EXAMPLE, *SPLITS))
    rng = random.Random(0)
    _, _, weights, share = train_policy["PHASES"][-1]
    drawn = {train_policy["draw_pair"](rng, weights, share)[0] for _ in range(1000)}
    assert not any(generate["is_for_prompts"](parsed(generate, prompt)) for prompt in drawn)


def test_each_class_is_split_evenly_between_prompt_files_and_supervised_training(generate: dict[str, Any]) -> None:
    rng = random.Random(0)
    for operations in generate["TRAIN_PER_CLASS"]:
        numbers = [tuple(rng.choices(range(1, 10), k=len(operations) + 1)) for _ in range(400)]
        puzzles = {generate["Puzzle"](max(generate["makeable"](chosen, operations)), chosen) for chosen in numbers}
        assert 0.4 < sum(map(generate["is_for_prompts"], puzzles)) / len(puzzles) < 0.6


@pytest.mark.parametrize(
    ("completion", "why"),
    [
        ("", "nothing"),
        ("16", "no step"),
        ("16=16", "no operation"),
        ("7*3=21", "a number left out"),
        ("7*3=21,21-5=16,", "goes on after the end"),
        (",7*3=21,21-5=16", "an empty step"),
        ("7*3=21,21-5=16,16-0=16", "a step too many"),
        ("7*3=21,7*3=21", "numbers used again"),
        ("7+7=14,14+5=19", "one number used twice in a step"),
        ("7+5=12,7+5=12", "a result is not reused"),
        ("7+3=10,10+6=16", "a number that is not there"),
        ("11+5=16,7-3=4", "the target first, of a number that is not there"),
        ("73-57=16", "digits put together"),
        ("7*3=22,22-5=17", "wrong arithmetic and a miss"),
        ("7*3=22,21-5=16", "wrong arithmetic"),
        ("7*3=11,11+5=16", "wrong arithmetic that hits the target"),
        ("7+5=12,12+3=15", "right steps that miss the target"),
        ("3-7=-4,-4+5=1", "a negative result"),
        ("7*3=21,-5+21=16", "a unary minus"),
        ("+7*3=21,21-5=16", "a unary plus"),
        ("07*3=21,21-5=16", "a leading zero"),
        ("7*3=21.0,21-5=16", "a fraction"),
        ("7*3=2_1,21-5=16", "an underscore"),
        ("7*3=21,21-5=1\u0666", "a digit of another script"),
        ("7*3=21, 21-5=16", "a space"),
        ("7*3=21,21-5=16\n", "a line's end"),
        ("7*3=21;21-5=16", "another separator"),
        ("7**3=343,343-5=338", "a power"),
        ("7*3-5=16", "two operations in a step"),
        ("7*3=21=21,21-5=16", "two results"),
        ("21/3=7,7+5=12", "a division"),
        ("21-5=16,7*3=21", "a result before its step"),
    ],
)
def test_a_wrong_response_is_rejected(verify: Any, completion: str, why: str) -> None:
    assert verify(RIGHT, PUZZLE) is True
    assert verify(completion, PUZZLE) is False, why


def test_every_way_to_the_target_is_accepted(verify: Any) -> None:
    for completion in (
        "9+5=14,7+3=10,14+10=24",
        "3+5=8,9+8=17,17+7=24",
        "9-5=4,7+4=11,11*3=33",
        "9-5=4,7*3=21,21+4=25",
    ):
        assert verify(completion, f"{completion.rpartition('=')[2]}:9753") is True
    assert verify("5-4=1,1+1=2,4+2=6", "6:5441") is True, "each of two equal numbers can be used once"
    assert verify("5-4=1,5-4=1,1+1=2", "2:5441") is False


def test_a_result_of_zero_is_rejected(verify: Any) -> None:
    assert verify("5-5=0,0+7=7", "7:755") is False
    assert verify("7-5=2,2+5=7", "7:755") is True


def test_garbage_is_wrong_and_never_raises_an_error(verify: Any) -> None:
    rng = random.Random(0)
    alphabet = "0123456789+-*=,,, /#\n\0\ud800é漢٣"
    for _ in range(5000):
        assert verify("".join(rng.choices(alphabet, k=rng.randrange(60))), PUZZLE) is False
    for huge in ("1" * 1_000_000, "," * 1_000_000, "7*3=21," * 200_000, "9" * 10_000 + "*3=21,21-5=16"):
        assert verify(huge, PUZZLE) is False


def test_random_steps_solve_fewer_than_one_prompt_in_25(generate: dict[str, Any]) -> None:
    rng, num_hit = random.Random(0), 0
    puzzles = [parsed(generate, row["prompt"]) for row in example_rows(EXAMPLE, "train")]
    for puzzle in puzzles:
        steps = None
        while steps is None:
            operations = "".join(rng.choices("+-*", k=len(puzzle.numbers) - 1))
            steps = generate["draw_solution"](rng, puzzle.numbers, operations)
        num_hit += int(steps[-1].partition("=")[2]) == puzzle.target
    assert num_hit < len(puzzles) / 25


def test_every_response_fits_the_sampling_limit(train_policy: dict[str, Any], generate: dict[str, Any]) -> None:
    rng = random.Random(0)
    longest = max(
        len(",".join(generate["draw_puzzle"](rng, operations, for_prompts=True)[1])) + 1
        for operations in generate["TRAIN_PER_CLASS"]
        for _ in range(300)
    )
    assert longest <= train_policy["MAX_RESPONSE_TOKENS"]
    limit = load_job(EXAMPLES / "countdown.yaml").spec.rollout.max_response_tokens
    assert limit == train_policy["MAX_RESPONSE_TOKENS"]
