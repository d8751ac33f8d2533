"""The reward of the job `adapter`, which Kustomize puts into a ConfigMap."""


def final_answer(completion: str, answer: str) -> float:
    """1 if a completion such as 7+5=12;1+2=3;#32 ends with the correct sum."""
    return float(completion.endswith(f"#{answer}"))
