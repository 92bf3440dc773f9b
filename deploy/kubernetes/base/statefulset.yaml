apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: limpet
  labels: {app.kubernetes.io/name: limpet}
spec:
  serviceName: limpet
  replicas: 3
  # All pods at once: members found a cluster when all of them are there, and with
  # OrderedReady the second would wait for the first to be ready, for ever. Updates
  # go one by one all the same.
  podManagementPolicy: Parallel
  # A volume that is kept makes scaling down, and even deleting the set, a mistake
  # that can be undone.
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {app.kubernetes.io/name: limpet}
  template:
    metadata:
      labels: {app.kubernetes.io/name: limpet}
    spec:
      automountServiceAccountToken: false
      # Variables such as LIMPET_PORT, which Kubernetes makes of Services, look like
      # settings.
      enableServiceLinks: false
      # Time to hand over leadership and to write what is only in the raft log.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      # Members are spread over the nodes, or wait: two on one node would take the
      # quorum along with it. Tainted nodes count, since a drain is a taint, too.
      # With too few other nodes, add components/share-nodes.
      topologySpreadConstraints:
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: DoNotSchedule
        labelSelector:
          matchLabels: {app.kubernetes.io/name: limpet}
      - topologyKey: topology.kubernetes.io/zone
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels: {app.kubernetes.io/name: limpet}
      containers:
      - name: limpet
        image: limpet:latest
        imagePullPolicy: IfNotPresent
        command: [limpet, server]
        # Each variable is a flag of limpet server. As variables, they also tell
        # limpet commands that are run in the pod where the data directory is.
        env:
        - name: LIMPET_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: NAMESPACE
          valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
        # limpet doctor warns if one node has too many members.
        - name: NODE_NAME
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        - name: LIMPET_TOKEN
          valueFrom: {secretKeyRef: {name: limpet-token, key: token}}
        # Below the volume's own folder, which belongs to root and may hold lost+found.
        - name: LIMPET_DATA_DIR
          value: /var/lib/limpet/data
        # So many found the cluster, when there is none; all others join it.
        - name: LIMPET_BOOTSTRAP_EXPECT
          value: "3"
        # Without it, old versions of keys stay until they fill the quota. "0" keeps all.
        - name: LIMPET_AUTO_COMPACTION_RETENTION
          value: 24h
        - name: LIMPET_JOIN
          value: limpet.$(NAMESPACE).svc
        # A name, as addresses come and go with pods: another pod may have that of a
        # member that is away, and must not be taken for it.
        - name: LIMPET_INITIAL_ADVERTISE_PEER_URLS
          value: https://$(LIMPET_NAME).limpet.$(NAMESPACE).svc:2380
        - name: LIMPET_LISTEN_CLIENT_URLS
          value: http://0.0.0.0:2379
        - name: LIMPET_ADVERTISE_CLIENT_URLS
          value: http://$(LIMPET_NAME).limpet.$(NAMESPACE).svc:2379
        # Health and metrics apart from clients: a kubelet has no client certificate.
        - name: LIMPET_LISTEN_METRICS_URLS
          value: http://0.0.0.0:2381
        ports:
        - {name: client, containerPort: 2379}
        - {name: peer, containerPort: 2380}
        - {name: metrics, containerPort: 2381}
        - {name: gossip, containerPort: 2382}
        - {name: gossip-udp, containerPort: 2382, protocol: UDP}
        # /livez answers while a member waits for the others and while it replays its
        # log, however long that takes: no startupProbe is needed.
        livenessProbe:
          httpGet: {path: /livez, port: metrics}
          periodSeconds: 10
          timeoutSeconds: 5
          failureThreshold: 6
        # Ready: it has a vote, a leader, and can write its database.
        readinessProbe:
          httpGet: {path: /readyz, port: metrics}
          periodSeconds: 5
          timeoutSeconds: 5
          failureThreshold: 3
        resources:
          requests: {cpu: 100m, memory: 128Mi}
          limits: {memory: 1Gi}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: data, mountPath: /var/lib/limpet}
  volumeClaimTemplates:
  - metadata:
      name: data
    spec:
      accessModes: [ReadWriteOnce]
      # The default StorageClass of the cluster; components/ssd names another.
      resources:
        requests: {storage: 8Gi}
