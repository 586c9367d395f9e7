# Three nodes, from the image that the Dockerfile builds. They wait for the Secret with the cluster's CA key:
#   nodedb cert ca && kubectl create secret generic nodedb-tls --from-file=certs/ca.key
# docs/operating/containers.md explains how to connect, and scaling.
apiVersion: v1
kind: Service
metadata: {name: nodedb}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes find each other before any is ready
  selector: {app: nodedb}
  ports: [{name: cql, port: 9042}, {name: http, port: 8181}]
---
apiVersion: v1
kind: Service
metadata: {name: nodedb-client} # the contact point for applications: ready nodes only
spec:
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
# A pod that stops reads its StatefulSet, to tell a scale-down from a restart.
apiVersion: v1
kind: ServiceAccount
metadata: {name: nodedb}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: nodedb}
rules: [{apiGroups: [apps], resources: [statefulsets], resourceNames: [nodedb], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: nodedb}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: nodedb}
subjects: [{kind: ServiceAccount, name: nodedb}]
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
      serviceAccountName: nodedb
      enableServiceLinks: false
      terminationGracePeriodSeconds: 86400 # for a decommission; the preStop hook ends a frozen node
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: nodedb}}}
      containers:
        - name: nodedb
          image: nodedb
          imagePullPolicy: IfNotPresent
          env:
            - {name: NODEDB_DATA, value: /data/nodedb}
            - {name: NODEDB_CA_KEY, value: /etc/nodedb/tls/ca.key}
            - {name: NODEDB_TLS_SAN, value: nodedb-client}
            - {name: NODEDB_JOIN, value: "nodedb-0.nodedb,nodedb-1.nodedb,nodedb-2.nodedb"}
            - {name: NODEDB_ADVERTISE, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
          envFrom: [{secretRef: {name: nodedb-env, optional: true}}]
          ports: [{name: cql, containerPort: 9042}, {name: http, containerPort: 8181}]
          # A node that heals its store or waits for other nodes is live, however long that takes, but not ready.
          startupProbe: {exec: {command: [/nodedb, health, --live]}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 900,
            terminationGracePeriodSeconds: 60}
          livenessProbe: {exec: {command: [/nodedb, health, --live]}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6,
            terminationGracePeriodSeconds: 60}
          # Keep periodSeconds times failureThreshold well below drain_wait.
          readinessProbe: {exec: {command: [/nodedb, health]}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 2}
          lifecycle: {preStop: {exec: {command: [/nodedb, decommission, --if-scaled-down]}}}
          resources: {requests: {cpu: "1"}, limits: {memory: 2Gi}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: tls, mountPath: /etc/nodedb/tls, readOnly: true}
            - {name: init, mountPath: /docker-entrypoint-initdb.d, readOnly: true}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: tls, secret: {secretName: nodedb-tls, defaultMode: 0440}}
        - {name: init, configMap: {name: nodedb-init, optional: true}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 50Gi}}}
