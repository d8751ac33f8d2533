"""Scores after images, in each family of models, against the model's own forward pass with its pixels."""

from dataclasses import replace

import numpy as np
import pytest
import torch
from image_models import KINDS, write_image_model, write_rows
from transformers import AutoImageProcessor, AutoModelForImageTextToText, AutoProcessor

from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import TokenSequence
from gvm_tasks.images.placement import TokensWithImages, placed_in
from gvm_tasks.prompts.loading import load_prompts
from gvm_tasks.prompts.tokenizer import load_tokenizer
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.engine.model.pretrained import load_pretrained
from gvm_trainer.engine.model.vision import Vision
from gvm_trainer.losses.batching import collate_sequences
from gvm_trainer.losses.prefixes import PrefixTree

RESPONSE = [40, 41, 42, 43]


@pytest.fixture(scope="module", params=KINDS)
def job(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp(request.param)
    spec = JobSpec.model_validate(
        {
            "model": {"path": str(write_image_model(folder / "model", request.param))},
            "dataset": {"path": str(write_rows(folder, 4)), "imageField": "images"},
            "algorithm": {"promptsPerIteration": 4},
            "rollout": {"resources": {"limits": {"nvidia.com/gpu": 1}}},  # with which Gemma 3 attends as published
        }
    )
    model = load_pretrained(spec.model, spec.model.path, dtype=torch.float32)
    return (
        spec,
        load_prompts(spec, load_tokenizer(spec.model))[0].prompts,
        TokenLogprobs(model, vision=Vision(spec, model)),
    )


@torch.no_grad()
def scored(policy, prompts, response=RESPONSE) -> torch.Tensor:
    sequences = [TokenSequence(prompt_token_ids=p, response_token_ids=np.array(response, np.int32)) for p in prompts]
    return policy(collate_sequences(sequences)).logprobs.view(len(prompts), -1)


@torch.no_grad()
def test_a_batch_is_scored_as_transformers_scores_each_prompt_with_its_pixels(job) -> None:
    spec, prompts, policy = job
    model = AutoModelForImageTextToText.from_pretrained(spec.model.path)
    processor, kind = AutoImageProcessor.from_pretrained(spec.model.path), model.config.model_type

    for prompt, logprobs in zip(prompts, scored(policy, [prompt.token_ids for prompt in prompts]), strict=True):
        ids, pixels = torch.tensor([[*prompt.token_ids, *RESPONSE]]), [image.pixels() for image in prompt.images]
        inputs = dict(processor(images=[pixels], return_tensors="pt")) if pixels else {}
        inputs.pop("num_crops", None)
        if pixels and kind != "idefics3":
            inputs["token_type_ids" if kind == "gemma3" else "mm_token_type_ids"] = (
                ids == model.config.image_token_id
            ).long()
        model.model.rope_deltas = None
        expected = model(input_ids=ids, **inputs).logits[0, -5:-1].log_softmax(-1)[range(4), RESPONSE]
        torch.testing.assert_close(logprobs, expected, atol=2e-5, rtol=0)
        if pixels and not kind.startswith("qwen"):  # whose processors need torchvision
            whole = AutoProcessor.from_pretrained(spec.model.path)
            assert whole(text=prompt.text, images=[pixels]).input_ids[0] == list(prompt.token_ids)


def test_another_image_changes_the_scores_by_more_than_the_parity_check_allows(job) -> None:
    _, prompts, policy = job
    original, other = prompts[0].token_ids, prompts[2].token_ids
    swapped = TokensWithImages(original.ids, placed_in(other))

    assert list(original) == list(other)
    assert original != swapped == other
    assert scored(policy, [original, swapped]).diff(dim=0).abs().mean() > 1e-3


def test_a_placeholder_that_the_policy_samples_is_an_ordinary_token(job) -> None:
    _, prompts, policy = job
    tokens = [prompt.token_ids for prompt in prompts]

    logprobs = scored(policy, tokens, [40, policy.model.config.image_token_id, 42, 43])

    assert logprobs.isfinite().all()
    torch.testing.assert_close(logprobs[:, 0], scored(policy, tokens)[:, 0])
    assert not any(p.requires_grad for name, p in policy.named_parameters() if "vis" in name or "connector" in name)


def test_shared_prompts_with_images_give_the_same_scores_and_gradients(job) -> None:
    spec, prompts, _ = job
    on_cpus = spec.model_copy(update={"rollout": type(spec.rollout)()})  # where Gemma 3's images need no mask
    model = load_pretrained(spec.model, spec.model.path, dtype=torch.float32)
    policy = TokenLogprobs(model, vision=Vision(on_cpus, model))
    if not policy.takes_rows:
        assert model.config.model_type.startswith("qwen3_5")
        return
    sequences = [
        TokenSequence(prompt_token_ids=prompt.token_ids, response_token_ids=np.array(response, np.int32))
        for response in (RESPONSE, RESPONSE[::-1])
        for prompt in prompts
    ]
    separate, tree = collate_sequences(sequences), PrefixTree.of(sequences)
    assert len(tree.computed) < 0.6 * len(separate.input_ids)
    trained = [parameter for parameter in policy.parameters() if parameter.requires_grad]
    shared, expected = (policy(batch).logprobs for batch in (replace(separate, prefixes=tree), separate))
    torch.testing.assert_close(shared, expected, atol=2e-5, rtol=0)
    gradients = (torch.autograd.grad(logprobs.sum(), trained) for logprobs in (shared, expected))
    for gradient, reference in zip(*gradients, strict=True):
        torch.testing.assert_close(gradient, reference, atol=1e-4 * max(1.0, reference.abs().max()), rtol=0)
