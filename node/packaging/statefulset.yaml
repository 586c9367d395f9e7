# Three nodes, from the image that the Dockerfile makes.
# Members know each other by address, and would not find each other if all got new ones at once: so pods have their machines' addresses. Use local volumes, which
# keep each pod on its machine. Whoever reaches these machines may do everything: see node/SECURITY.md. Before scaling down, decommission the last pod's node.
apiVersion: v1
kind: Service
metadata: {name: nodedb}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # founders find each other before any is ready
  selector: {app: nodedb}
  ports: [{name: cql, port: 9042}, {name: http, port: 8181}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: nodedb}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: nodedb}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: nodedb}
spec:
  serviceName: nodedb
  replicas: 3
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: nodedb}}
  template:
    metadata: {labels: {app: nodedb}}
    spec:
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      enableServiceLinks: false
      securityContext: {runAsUser: 999, runAsGroup: 999, fsGroup: 999, runAsNonRoot: true}
      containers:
        - name: nodedb
          image: nodedb
          imagePullPolicy: IfNotPresent
          args: [start, --data, /data/nodedb, --join, "nodedb-0.nodedb,nodedb-1.nodedb,nodedb-2.nodedb"]
          env:
            - {name: NODEDB_LISTEN, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
          ports: [{name: cql, containerPort: 9042}, {name: http, containerPort: 8181}]
          startupProbe: {httpGet: {path: /livez, port: http}, periodSeconds: 2, failureThreshold: 900}
          livenessProbe: {httpGet: {path: /livez, port: http}, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /readyz, port: http}, periodSeconds: 5}
          resources: {requests: {cpu: "1"}, limits: {memory: 2Gi}}
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 50Gi}}}
