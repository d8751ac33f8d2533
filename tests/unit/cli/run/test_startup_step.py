"""A learner that has reported on its images is not yet sending weights."""

from gvm_api.progress import Progress
from gvm_cli.run.display import startup_step


def test_reading_images_and_the_wait_after_it_are_named(tmp_path) -> None:
    log = tmp_path / "learner.log"

    def step(**stage) -> str:
        return startup_step(Progress(phase="Starting", max_iterations=3, **stage), log, is_colocated=False)

    assert step(stage="reading images", stage_fraction=0.4).endswith("images, 40%")
    log.write_text("NotReady: in any words\n")
    assert "waiting for vLLM" in step()
