# Three replicas of a service, of which one at a time leads. It holds what the API's schema allows, and
# was not tried on a cluster.
apiVersion: v1
kind: Service
metadata:
  name: planner
  labels: {app: planner}
spec:
  # Gives each pod its name: planner-0.planner, planner-1.planner, ...
  clusterIP: None
  # Members must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app: planner}
  ports:
  - {name: raft, port: 7300}
---
# For clients. Any replica may be asked: it sends them to the leader (examples/http.rs).
apiVersion: v1
kind: Service
metadata:
  name: planner-http
  labels: {app: planner}
spec:
  selector: {app: planner}
  ports:
  - {name: http, port: 80, targetPort: http}
---
# A drained node never takes the majority away.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: planner
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: planner}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: planner
spec:
  serviceName: planner
  # The first start needs as many as the code says: .peers_of_statefulset("planner", 3, 7300). After that
  # change this number alone, to 6 at most: pods join by themselves, and are no members any more ten
  # minutes after they were taken away. Take fewer than half away at a time.
  replicas: 3
  # The first start needs every member at once. A rolling update still goes one by one.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: planner}
  template:
    metadata:
      labels: {app: planner}
    spec:
      # The drain limit of the work (10 s), and two election timeouts to hand over: 5.6 s with
      # .tolerate_pauses(Duration::from_secs(2)). Raise it with the drain limit.
      terminationGracePeriodSeconds: 20
      # Never two members on one host.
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
        image: registry.example/planner:1
        ports:
        - {name: raft, containerPort: 7300}
        - {name: http, containerPort: 8080}
        # Paces the rolling update: the next pod is restarted once this one has a vote again and has
        # reached a quorum.
        readinessProbe:
          grpc: {port: 7300}
          periodSeconds: 2
          # Longer than the tolerated pause of 2 s. The default is 1 s.
          timeoutSeconds: 3
        # Asks only whether the member lives. What readiness waits for, no restart cures.
        livenessProbe:
          grpc: {port: 7300, service: liveness}
          periodSeconds: 10
          timeoutSeconds: 3
          failureThreshold: 3
        volumeMounts:
        - {name: data, mountPath: /var/lib/planner}
        - {name: tls, mountPath: /etc/planner/tls, readOnly: true}
        resources:
          # A limit on CPU pauses the process. Set one only together with .tolerate_pauses(..).
          requests: {cpu: 100m, memory: 64Mi}
          limits: {memory: 256Mi}
      volumes:
      # ca.crt, tls.crt and tls.key of this pod alone, from cert-manager's csi-driver, for
      # .tls(Tls::from_directory("/etc/planner/tls")), which reads them again when they change.
      - name: tls
        csi:
          driver: csi.cert-manager.io
          readOnly: true
          volumeAttributes:
            csi.cert-manager.io/issuer-name: planner
            csi.cert-manager.io/dns-names: ${POD_NAME}
            csi.cert-manager.io/key-usages: server auth,client auth
  volumeClaimTemplates:
  # The vote must survive the pod.
  - metadata: {name: data}
    spec:
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: 64Mi}}
