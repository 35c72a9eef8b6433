# Three OneValue nodes that serve all your programs. Needs Kubernetes 1.26 or newer, and is valid under the
# `restricted` Pod Security level. A namespace has either this or kubernetes.yaml. See docs/operations/kubernetes.md.
# An update replaces this file, so keep your settings in the kustomization.yaml of that guide.

# For programs. Only nodes that have finished their initial sync get connections.
apiVersion: v1
kind: Service
metadata:
  name: onevalue
  labels: {app: onevalue}
spec:
  selector: {app: onevalue}
  ports:
    - {name: http, port: 8080}
    - {name: flagd, port: 8015, appProtocol: tcp} # a service mesh must not answer the HTTP/2 PINGs that count as receipts
---
# For your site's Ingress, at the path /ofrep. It has only the flags that `browser_flags` lists. See docs/guides/ofrep.md.
apiVersion: v1
kind: Service
metadata:
  name: onevalue-browsers
  labels: {app: onevalue}
spec:
  selector: {app: onevalue}
  ports:
    - {name: http-browsers, port: 8017}
---
# For joining, and for clients that take a list of nodes: gives each pod the name onevalue-N.onevalue-members.
# In a large fleet, vary the order of that list between applications, because clients prefer its first node.
apiVersion: v1
kind: Service
metadata:
  name: onevalue-members
  labels: {app: onevalue}
spec:
  selector: {app: onevalue}
  clusterIP: None
  publishNotReadyAddresses: true # pods become ready only after finding each other
  ports:
    - {name: gossip-tcp, port: 7946}
    - {name: gossip-udp, port: 7946, protocol: UDP}
---
# The environment of a program, for `envFrom`. A copy in another namespace needs the host onevalue.NAMESPACE.
# Give each program its team's key too, as in FLAGD_SOURCE_SELECTOR=shop, and Python programs
# FLAGD_STREAM_DEADLINE_MS=20000. Programs also need the read token. See docs/guides/providers.md.
apiVersion: v1
kind: ConfigMap
metadata:
  name: onevalue-client
  labels: {app: onevalue}
data:
  FLAGD_RESOLVER: in-process
  FLAGD_HOST: onevalue
  FLAGD_PORT: "8015"
  FLAGD_DEADLINE_MS: "5000" # how long a starting program waits for its flags
  FLAGD_RETRY_BACKOFF_MS: "100"
  FLAGD_RETRY_BACKOFF_MAX_MS: "200"
  FLAGD_KEEP_ALIVE_TIME_MS: "8000" # without it, a node that loses power goes unnoticed for ten minutes
  no_grpc_proxy: onevalue # otherwise gRPC sends the stream to http_proxy; Go programs need the host in NO_PROXY
  ONEVALUE_URL: http://onevalue:8080
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: onevalue
  labels: {app: onevalue}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: onevalue}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: onevalue
  labels: {app: onevalue}
spec:
  podSelector:
    matchLabels: {app: onevalue}
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {matchLabels: {app: onevalue}}}]
      ports: [{port: 7946}, {port: 7946, protocol: UDP}]
    - from: # these still need a token
        - podSelector: {}
        - namespaceSelector: {matchLabels: {onevalue-client: "true"}}
      ports: [{port: 8080}, {port: 8015}]
    - ports: [{port: 8017}] # from anywhere, since it serves only public flags
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: onevalue
  labels: {app: onevalue}
spec:
  replicas: 3 # change ONEVALUE_CLUSTER_SIZE with it
  serviceName: onevalue-members
  podManagementPolicy: Parallel # otherwise the second pod waits for the first, which waits for a peer
  selector:
    matchLabels: {app: onevalue}
  template:
    metadata:
      labels: {app: onevalue}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # their variables look like options: ONEVALUE_PORT=tcp://10.96.0.7:8080
      terminationGracePeriodSeconds: 40
      nodeSelector: {kubernetes.io/os: linux}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector: {matchLabels: {app: onevalue}}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: onevalue}}
      securityContext:
        runAsNonRoot: true
        runAsUser: 7946
        runAsGroup: 7946
        fsGroup: 7946 # grants access to the volume and the secret
        fsGroupChangePolicy: OnRootMismatch # the default makes keyring.json group-writable, and the node then refuses it
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: onevalue
          image: onevalue
          imagePullPolicy: IfNotPresent
          env:
            # Not the Service's name: while that resolves only to this pod, the pod would take itself for the whole cluster.
            - name: ONEVALUE_JOIN
              value: onevalue-0.onevalue-members,onevalue-1.onevalue-members,onevalue-2.onevalue-members
            # A pod that reaches no peer may have an old or empty volume, so it stays unready for this long. A new cluster
            # does not wait: it is ready once two pods have found each other.
            - {name: ONEVALUE_JOIN_TIMEOUT, value: "300"}
            - {name: ONEVALUE_CLUSTER_SIZE, value: "3"}
            - {name: ONEVALUE_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ONEVALUE_ADVERTISE, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: ONEVALUE_DATA_DIR, value: /data/node}
            - {name: ONEVALUE_KEY_FILE, value: /etc/onevalue/keys}
            - {name: ONEVALUE_TOKEN_FILE, value: /etc/onevalue/tokens}
            - {name: ONEVALUE_FLAGD, value: "0.0.0.0:8015"} # with IPv6: "[::]:8015"
            - {name: ONEVALUE_OFREP_PUBLIC, value: "0.0.0.0:8017"} # with IPv6: "[::]:8017"
          ports:
            - {name: http, containerPort: 8080}
            - {name: flagd, containerPort: 8015}
            - {name: http-browsers, containerPort: 8017}
            - {name: gossip-tcp, containerPort: 7946}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
          # Depends only on the process, not on peers, the network or the disk.
          livenessProbe: {httpGet: {path: /healthz, port: http}, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /readyz, port: http}, timeoutSeconds: 5, periodSeconds: 5}
          lifecycle:
            # Meanwhile the Service drops this pod, and the programs of the node that restarted before it reconnect.
            # minReadySeconds cannot provide that pause: many Kubernetes releases ignore it with the Parallel policy.
            preStop: {exec: {command: [sleep, "15"]}}
          resources:
            # For 5,000 flags and 1,000 programs per node, each with its standby stream. See docs/operations/layouts.md.
            requests: {cpu: 100m, memory: 384Mi}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: true
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /etc/onevalue, readOnly: true}
      volumes:
        - name: secret # the key and the token digests, from `onevalue init`
          secret:
            secretName: onevalue
            defaultMode: 0400
            items: [{key: keys, path: keys}, {key: tokens, path: tokens}]
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {app: onevalue}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
