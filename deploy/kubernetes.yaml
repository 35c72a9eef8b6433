# OneValue on each node of a Kubernetes cluster, 1.26 or newer. docs/kubernetes.md says how to install and use it.

# Where programs read and write the value: http://onevalue:8080 is always the pod on their own node.
apiVersion: v1
kind: Service
metadata:
  name: onevalue
  labels: {app: onevalue}
spec:
  selector: {app: onevalue}
  internalTrafficPolicy: Local
  publishNotReadyAddresses: true # a pod that takes no writes, as its disk is full, still answers reads
  ports: [{name: http, port: 8080}]
---
# Where the pods find each other: this name has the addresses of all of them.
apiVersion: v1
kind: Service
metadata:
  name: onevalue-members
  labels: {app: onevalue}
spec:
  selector: {app: onevalue}
  clusterIP: None
  publishNotReadyAddresses: true # they are ready only when they have found each other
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
      tolerations: [{operator: Exists}] # programs may run on each node
      securityContext:
        runAsNonRoot: true
        fsGroup: 7946 # may read the secret
        seLinuxOptions: {type: spc_t} # where SELinux is enforcing, the default type cannot write to a hostPath
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: folder # Kubernetes makes it for root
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
            # For `kubectl exec daemonset/onevalue -- onevalue set ...`
            - {name: ONEVALUE_TOKEN, valueFrom: {secretKeyRef: {name: onevalue, key: token}}}
          ports:
            - {name: http, containerPort: 8080}
            - {name: gossip-tcp, containerPort: 7946}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
          # It answers as long as the process is well, whatever happens to the others, to the network or to the disk.
          livenessProbe: {httpGet: {path: /healthz, port: http}, timeoutSeconds: 5, failureThreshold: 6}
          # An update goes on to the next node when this one takes writes.
          readinessProbe: {httpGet: {path: /readyz, port: http}, timeoutSeconds: 5, periodSeconds: 5}
          resources:
            requests: {cpu: 20m, memory: 100Mi}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: true
          volumeMounts:
            - {name: folder, mountPath: /var/lib/onevalue}
            - {name: secret, mountPath: /etc/onevalue, readOnly: true}
      volumes:
        - name: folder # each host keeps its copy, whatever happens to the pod
          hostPath: {path: /var/lib/onevalue, type: DirectoryOrCreate}
        - name: secret
          secret: {secretName: onevalue, defaultMode: 0400}
