# Holds a rollout or a scale-down of the StatefulSet `planner` while a pod with a lower number is unready,
# terminating or missing. The controller goes from the highest number down, and waits for higher ones itself.
# Unready pods are still replaced, and `kubectl delete pod` still works.
# Cluster-wide: apply it as a cluster administrator. Needs Kubernetes 1.34; for 1.30 to 1.33, see docs/kubernetes.md.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: planner-rollout-guard
spec:
  # The API server watches EndpointSlices for its own use. Not StatefulSet: it stops watching those for good when
  # the guard is deleted (kubernetes/kubernetes#130887). Not Pod: a missing pod would go unnoticed.
  paramKind: {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice}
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
  variables:
  # The StatefulSet's ordinals.start.
  - {name: first, expression: "0"}
  - {name: ordinal, expression: "int(oldObject.metadata.labels['apps.kubernetes.io/pod-index'])"}
  # The numbers of the ready pods. With publishNotReadyAddresses, `ready` is always true, and `serving` is not.
  - name: ready
    expression: >-
      params.?endpoints.orValue([])
      .filter(e, e.conditions.serving && !e.conditions.terminating)
      .map(e, int(e.targetRef.name.substring(e.targetRef.name.lastIndexOf('-') + 1)))
  validations:
  - expression: >-
      variables.ready.filter(n, n >= variables.first && n < variables.ordinal).size() >=
      variables.ordinal - variables.first
    message: a pod with a lower number is unready or missing, and deleting this one could cost the quorum
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: planner-rollout-guard
spec:
  policyName: planner-rollout-guard
  validationActions: [Deny]
  # The endpoints of the Service of this name in the pod's namespace.
  paramRef:
    selector:
      matchLabels: {kubernetes.io/service-name: planner}
    parameterNotFoundAction: Allow
