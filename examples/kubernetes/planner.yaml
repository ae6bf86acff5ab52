# Three pods, of which the leader runs the program `planner`. It passes the `restricted` Pod Security
# profile. First build the image from Dockerfile, and create the Secret: see docs/kubernetes.md.
# For a program that serves web requests, use planner-web.yaml instead.
apiVersion: v1
kind: Service
metadata:
  name: planner
  labels: {app: planner}
spec:
  # Headless: each pod gets a DNS name, such as planner-0.planner.
  clusterIP: None
  # A member becomes ready only after it has reached the others.
  publishNotReadyAddresses: true
  selector: {app: planner}
  ports:
  # A mesh must proxy this port as TCP. An HTTP/2 proxy hides a crashed leader's closed connections.
  - {name: raft, port: 7300, appProtocol: tcp}
---
# Refuses an eviction (`kubectl drain`) while another pod is unready. It does not apply to rollouts.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: planner
spec:
  maxUnavailable: 1
  # Not AlwaysAllow: an unready member may still be voting.
  unhealthyPodEvictionPolicy: IfHealthyBudget
  selector:
    matchLabels: {app: planner}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: planner
spec:
  serviceName: planner
  # 3 to 6. Before you lower it, read "Scaling" in docs/kubernetes.md.
  replicas: 3
  # OrderedReady would wait forever for the first pod, which is not ready without the others.
  # With Parallel, a rollout may go on while a pod is unready. rollout-guard.yaml prevents that.
  podManagementPolicy: Parallel
  # A version that fails the readiness probe within this time stops the rollout at its first pod.
  # Before Kubernetes 1.34, a Parallel rollout ignores it.
  # Without --standby only the leader starts the program: see "Release on Kubernetes" in docs/kubernetes.md.
  minReadySeconds: 10
  selector:
    matchLabels: {app: planner}
  template:
    metadata:
      labels: {app: planner}
      annotations:
        # Linkerd's equivalent of appProtocol: tcp.
        config.linkerd.io/opaque-ports: "7300"
    spec:
      # Keeps the variables of other Services, such as HUSTINGS_PORT, out of the environment.
      enableServiceLinks: false
      # Members do not use the Kubernetes API.
      automountServiceAccountToken: false
      # The drain limit (10 s) plus 21 s: see "Time to shut down" in docs/operations.md.
      terminationGracePeriodSeconds: 31
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        # Makes the data volume writable, and the Secret readable, for that group.
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      # Prefers one member per node. In production, require it: a node with two of three members takes
      # the quorum with it.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: planner}
      containers:
      - name: planner
        # Replace with the name under which you pushed the image.
        image: planner:1
        command: [hustings, run, --, planner]
        env:
        - {name: HUSTINGS_CLUSTER, value: planner}
        - {name: HUSTINGS_STATEFULSET_SERVICE, value: planner}
        # The replicas of the first start. Keep this number when you scale.
        - {name: HUSTINGS_STATEFULSET_BOOTSTRAP_REPLICAS, value: "3"}
        # How long a pod that was scaled away keeps its vote. The default is 10 minutes.
        - {name: HUSTINGS_STATEFULSET_REMOVE_AFTER, value: 30s}
        - {name: HUSTINGS_DATA, value: /var/lib/planner}
        - {name: HUSTINGS_TLS, value: /etc/planner/tls}
        # A certificate with this name may send admin commands. The shared one has it.
        - {name: HUSTINGS_OPERATORS, value: ops}
        ports:
        - {name: raft, containerPort: 7300}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        # Ready: the member has a vote, and work waits or runs here. The same as /ready/work over HTTP.
        readinessProbe:
          grpc: {port: 7300, service: work}
          # With the default of 3, a crash late in minReadySeconds would go unnoticed.
          failureThreshold: 1
          periodSeconds: 2
          # Longer than the tolerated pause of 2 s. The default is 1 s.
          timeoutSeconds: 3
        # Fails only if the member hangs. A restart does not help a member that waits for others.
        livenessProbe:
          grpc: {port: 7300, service: liveness}
          periodSeconds: 10
          timeoutSeconds: 3
          failureThreshold: 3
        volumeMounts:
        - {name: data, mountPath: /var/lib/planner}
        # Not with subPath, which would hide a renewed certificate from the pod.
        - {name: tls, mountPath: /etc/planner/tls, readOnly: true}
        - {name: tmp, mountPath: /tmp}
        resources:
          # Add what your program needs. A CPU limit would pause the member whenever the program uses it up.
          requests: {cpu: 100m, memory: 64Mi}
          limits: {memory: 256Mi}
      volumes:
      # Most programs need a temporary directory, and the root file system is read-only.
      - {name: tmp, emptyDir: {}}
      # The certificate that all pods share. It must name each pod. For a key per pod from cert-manager,
      # see "Certificates" in docs/kubernetes.md. With this mode, only root and fsGroup read the files.
      - name: tls
        secret: {secretName: planner-tls, defaultMode: 0440}
  volumeClaimTemplates:
  # Holds the member's vote, which must survive the pod.
  - metadata: {name: data}
    spec:
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: 64Mi}}
