"""Decides whether a request that reaches an episode is a turn to train on."""

from collections.abc import Mapping

from gvm_api.errors import InvalidInputError
from gvm_api.spec.environment import ModelRole
from gvm_tasks.environments.endpoint import POLICY
from gvm_tasks.workers.text import line


class ModelNames:
    """The models that one episode has asked for.

    An agent may call the policy by any one name. With a second name, either could be a judge or a simulated user, whose
    turns must not be trained on. Only the job can tell. The same holds for one name that comes both from a client with
    the given `base_url` and from a default client, if the user has exported a service for the latter.
    """

    def __init__(self, roles: Mapping[str, ModelRole], *, has_own_service: bool = False) -> None:
        self._roles = roles
        self._has_own_service = has_own_service
        self._kinds_of_clients: set[bool] = set()
        self._names_of_policy = [name for name, role in roles.items() if role == "policy"]
        self._unlisted: str | None = None

    def is_trained(self, name: str | None, *, is_from_default_client: bool = True) -> bool:
        """Whether the turns for a request with this `model` carry a loss.

        Raises:
            InvalidInputError: it is a second model, and the job does not say who answers it.
        """
        name = name or POLICY
        if name in self._roles:
            return self._roles[name] == "policy"
        if self._names_of_policy and name != POLICY:
            raise _second_model(self._names_of_policy[0], name)
        if self._unlisted not in (None, name):
            raise _second_model(str(self._unlisted), name)
        self._unlisted = name
        self._kinds_of_clients.add(is_from_default_client)
        if self._has_own_service and len(self._kinds_of_clients) > 1 and name != POLICY:
            raise InvalidInputError(
                "spec.environment.models",
                f"an episode asked for {line(name)!r} both at the base_url that it was given and through a default "
                "client, which may be meant for the service that you have exported",
                "give that name the role policy if both are the policy, or pass the service's URL to the other client",
            )
        return True


def _second_model(first: str, second: str) -> InvalidInputError:
    return InvalidInputError(
        "spec.environment.models",
        f"an episode asked for {line(first)!r} and for {line(second)!r}, and the job does not say who answers each",
        "give each name its role there: policy for the model that is trained, external for a service such as OpenAI's, "
        "or untrained to let the policy answer without a loss",
    )
