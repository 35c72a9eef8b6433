# OneValue on each node of a Kubernetes cluster, 1.26 or newer. docs/operations/kubernetes.md says how to install and use it.
# An update replaces this file, so keep your settings in the kustomization.yaml of that guide.
# The pods need port 7946, TCP and UDP, between them. They run as user 7946, and write only to their hostPath.

# For applications: http://onevalue:8080 always routes to the pod on their own node.
apiVersion: v1
kind: Service
metadata:
  name: onevalue
  labels: {app: onevalue}
spec:
  selector: {app: onevalue}
  internalTrafficPolicy: Local
  publishNotReadyAddresses: true # a pod that rejects writes because its disk is full still serves reads
  ports: [{name: http, port: 8080}]
---
# For peer discovery: this name resolves to the addresses of all pods.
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
# On a full node, the pod preempts ordinary ones. Without it, programs there cannot read, and updates stall.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: onevalue
  labels: {app: onevalue}
value: 1000000
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: onevalue
  labels: {app: onevalue}
spec:
  selector:
    matchLabels: {app: onevalue}
  updateStrategy:
    rollingUpdate: {maxUnavailable: 2} # an unreachable node uses up one of these for as long as it is down
  template:
    metadata:
      labels: {app: onevalue}
      annotations: {kubectl.kubernetes.io/default-container: onevalue}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # their variables look like options: ONEVALUE_PORT=tcp://10.96.0.7:8080
      terminationGracePeriodSeconds: 30 # a graceful leave takes at most 7 s, closing the journal a few more
      nodeSelector: {kubernetes.io/os: linux}
      priorityClassName: onevalue
      tolerations: [{operator: Exists}] # applications may run on any node
      securityContext:
        runAsNonRoot: true
        fsGroup: 7946 # grants read access to the secret
        seLinuxOptions: {type: spc_t} # where SELinux is enforcing, the default type cannot write to a hostPath
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: folder # Kubernetes creates the directory owned by root
          image: onevalue
          imagePullPolicy: IfNotPresent
          command: [chown, "7946:7946", /var/lib/onevalue]
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL], add: [CHOWN]}
          volumeMounts: [{name: folder, mountPath: /var/lib/onevalue}]
      containers:
        - name: onevalue
          image: onevalue
          imagePullPolicy: IfNotPresent
          env:
            - {name: ONEVALUE_JOIN, value: onevalue-members}
            - {name: ONEVALUE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: ONEVALUE_ADVERTISE, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: ONEVALUE_DATA_DIR, value: /var/lib/onevalue/data}
            - {name: ONEVALUE_KEY_FILE, value: /etc/onevalue/keys}
            - {name: ONEVALUE_TOKEN_FILE, value: /etc/onevalue/tokens}
            # For `kubectl exec daemonset/onevalue -- onevalue set ...`, if the secret has a token in clear text
            - {name: ONEVALUE_TOKEN, valueFrom: {secretKeyRef: {name: onevalue, key: token, optional: true}}}
          ports:
            - {name: http, containerPort: 8080}
            - {name: gossip-tcp, containerPort: 7946}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
          # Depends only on the process, not on peers, the network or the disk.
          livenessProbe: {httpGet: {path: /healthz, port: http}, timeoutSeconds: 5, failureThreshold: 6}
          # A rolling update proceeds to the next node once this one accepts writes.
          readinessProbe: {httpGet: {path: /readyz, port: http}, timeoutSeconds: 5, periodSeconds: 5}
          resources:
            requests: {cpu: 20m, memory: 256Mi} # for 5,000 flags
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: true
          volumeMounts:
            - {name: folder, mountPath: /var/lib/onevalue}
            - {name: secret, mountPath: /etc/onevalue, readOnly: true}
      volumes:
        - name: folder # each host keeps its replica across pod restarts
          hostPath: {path: /var/lib/onevalue, type: DirectoryOrCreate}
        - name: secret
          secret: {secretName: onevalue, defaultMode: 0400}
