# Holds a rollout or a scale-down of the StatefulSet `planner` while any of its pods is unready or missing.
# Unready pods are still replaced, and `kubectl delete pod` still works.
# Cluster-wide: apply it once, as a cluster administrator. Needs Kubernetes 1.30.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: planner-rollout-guard
spec:
  paramKind: {apiVersion: apps/v1, kind: StatefulSet}
  matchConstraints:
    objectSelector:
      matchLabels: {app: planner}
    resourceRules:
    - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [DELETE]}
  matchConditions:
  - name: by-the-controller
    expression: >-
      request.userInfo.username in
      ['system:serviceaccount:kube-system:statefulset-controller', 'system:kube-controller-manager']
  - name: of-a-ready-pod
    expression: >-
      oldObject.status.?conditions.orValue([]).exists(c, c.type == 'Ready' && c.status == 'True')
  validations:
  - expression: >-
      params.status.?readyReplicas.orValue(0) >= params.status.replicas &&
      params.status.replicas >= params.spec.replicas
    message: another pod is unready, and deleting this one could cost the quorum
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: planner-rollout-guard
spec:
  policyName: planner-rollout-guard
  validationActions: [Deny]
  # The StatefulSet of this name in the pod's namespace.
  paramRef: {name: planner, parameterNotFoundAction: Allow}
