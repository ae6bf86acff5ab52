# Three pods that all run a web server, behind the Service `planner-web`. The leader also runs the work.
# Apply this instead of planner.yaml, once the Secret exists: see docs/kubernetes.md.
# It passes the `restricted` Pod Security profile.
apiVersion: v1
kind: Service
metadata:
  name: planner-web
  labels: {app: planner}
spec:
  # Sends requests to every ready pod, whether it leads or not. Point your Ingress or Gateway here.
  selector: {app: planner}
  ports:
  - {name: http, port: 80, targetPort: http}
---
# The members find each other through this Service. Do not send web requests to it.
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
  # Starts all pods at once, because the first election needs every member.
  # With Parallel, a rollout may go on while a pod is unready. rollout-guard.yaml prevents that.
  podManagementPolicy: Parallel
  # A version that fails the readiness probe within this time stops the rollout at its first pod.
  # Before Kubernetes 1.34, a Parallel rollout ignores it.
  # CoreDNS can give out a replaced pod's old address for 30 s, and the next pod's probe needs the new one.
  minReadySeconds: 30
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
      # The preStop sleep (5 s), the drain limit (10 s), 21 s, and the server's open requests (30 s): see
      # "Time to shut down" in docs/operations.md.
      terminationGracePeriodSeconds: 66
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
        # Replace with the name under which you pushed the image. The readiness probe needs sh, grep and curl in it.
        image: planner:1
        command: [hustings, run, --standby, --, uvicorn, "app:app", --host, 0.0.0.0, --port, "8000", --timeout-graceful-shutdown, "30"]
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
        # Followers learn this URL from the leader, and can forward requests to it: see docs/requests.md.
        # It has the pod's IP address, because DNS can give out a replaced pod's old address for 30 s.
        # With IPv6, write http://[$(POD_IP)]:8000.
        - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: HUSTINGS_ADVERTISE, value: "http://$(POD_IP):8000"}
        ports:
        - {name: http, containerPort: 8000}
        - {name: raft, containerPort: 7300}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        # Readiness decides both who gets requests and when a rollout or an eviction may stop the next pod.
        # The server's own probe alone would let a rollout go on before the new member votes.
        # The member's probe alone would stop all requests if the pods restart without a majority.
        readinessProbe:
          exec:
            command:
            - sh
            - -c
            - |
              # The web server must answer. Replace /healthz with a path of your own.
              curl -fsS -m 2 -o /dev/null http://localhost:8000/healthz || exit 1
              # That is enough if this member votes.
              curl -fsS -m 2 -o /dev/null http://localhost:7300/ready && exit 0
              # It does not vote. While some pod runs the work, stay unready, so that no other voter is stopped.
              # If none does, there is no work to protect, so take requests. [0-5] covers up to six replicas.
              ! curl -fs -m 2 --parallel 'http://planner-[0-5].planner:7300/leader' | grep -q '"leads":true'
          periodSeconds: 2
          # Longer than the three calls together.
          timeoutSeconds: 7
          failureThreshold: 3
        lifecycle:
          # Keeps the server up until the Service has stopped sending requests to this pod.
          preStop:
            sleep: {seconds: 5}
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
