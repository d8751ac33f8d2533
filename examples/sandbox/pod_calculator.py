"""The calculator of examples/calculator, which computes in a pod that agent-sandbox gives to each episode."""

import os
import shlex

from k8s_agent_sandbox import SandboxClient
from k8s_agent_sandbox.models import SandboxInClusterConnectionConfig
from kubernetes.client import ApiException

NAMESPACE, POOL = "gvm-sandboxes", "python"
PORT = int(os.environ.get("SANDBOX_PORT", "8888"))
LIFETIME_SECONDS = 600
"""After this time the cluster deletes a claim, even if its worker was killed. No episode may take longer."""
READY_SECONDS, COMMAND_SECONDS = 100, 20  # both are below the job's stepTimeoutSeconds


class PodCalculator:
    """Claims a sandbox in `reset`, runs its tools there, and deletes the claim when the episode ends."""

    _sandbox = None

    def reset(self, **_row: object) -> None:
        """Begin an episode in a new sandbox."""
        client = SandboxClient(SandboxInClusterConnectionConfig(server_port=PORT))
        try:
            self._sandbox = client.create_sandbox(
                POOL, NAMESPACE, sandbox_ready_timeout=READY_SECONDS, shutdown_after_seconds=LIFETIME_SECONDS
            )
        except ApiException as error:
            if error.status == 403 and "exceeded quota" in str(error.body):
                # The learner takes a ConnectionError for an outage, waits, and plays the episode again.
                raise ConnectionError(f"namespace {NAMESPACE} has no quota for another sandbox") from error
            raise

    def __end_episode__(self) -> None:
        """Delete the claim, and with it the pod."""
        sandbox, self._sandbox = self._sandbox, None
        if sandbox is not None:
            sandbox.terminate()

    def add(self, a: int, b: int) -> str:
        """Add two numbers.

        Args:
            a: The first number.
            b: The second number.
        """
        return self._python(f"print({a} + {b})")

    def multiply(self, a: int, b: int) -> str:
        """Multiply two numbers.

        Args:
            a: The first number.
            b: The second number.
        """
        return self._python(f"print({a} * {b})")

    def _python(self, code: str) -> str:
        assert self._sandbox is not None
        result = self._sandbox.commands.run(shlex.join(["python", "-c", code]), command_timeout=COMMAND_SECONDS)
        return (result.stderr if result.exit_code else result.stdout).strip()
