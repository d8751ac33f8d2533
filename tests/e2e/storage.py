"""Makes the default class behave like that of kind or a cloud's disks, for the claims of one scenario."""

import json
from collections.abc import Iterator
from contextlib import contextmanager

from harness import NAMESPACE, run, until

POLICY = """
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {{name: {name}}}
spec:
  matchConstraints:
    namespaceSelector: {{matchLabels: {{kubernetes.io/metadata.name: {namespace}}}}}
    resourceRules: [{{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [persistentvolumeclaims]}}]
  validations:
  - expression: "!object.metadata.name.matches('^({prefixes})') || object.spec.accessModes == ['ReadWriteOnce']"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {{name: {name}}}
spec: {{policyName: {name}, validationActions: [Deny]}}
"""


@contextmanager
def only_read_write_once(scenario: str, *prefixes: str) -> Iterator[None]:
    """Refuse other access modes for claims whose names start like this. The other scenarios need ReadWriteMany."""
    policy = POLICY.format(name=f"{NAMESPACE}-{scenario}", namespace=NAMESPACE, prefixes="|".join(prefixes))
    spec = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": f"{prefixes[0]}x"}, "spec": spec}
    create = ("kubectl", "create", "-n", NAMESPACE, "--dry-run=server", "-f", "-")
    run("kubectl", "apply", "-f", "-", stdin=policy)
    try:
        until(lambda: not run(*create, stdin=json.dumps(claim), check=False), 60, "ReadWriteMany to be refused")
        yield
    finally:
        run("kubectl", "delete", "-f", "-", stdin=policy)
