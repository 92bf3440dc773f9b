# The witness has another label than the members, so that no Service selects it. It gets
# the invite, and never the token.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: limpet-witness
  labels: {app.kubernetes.io/name: limpet-witness}
spec:
  # The field is required, but no such Service is needed: the witness connects to the members.
  serviceName: limpet-witness
  replicas: 1
  # Otherwise a new image would restart the witness and a member at the same time, which
  # stops the cluster. Delete this pod when the members are upgraded.
  updateStrategy: {type: OnDelete}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {app.kubernetes.io/name: limpet-witness}
  template:
    metadata:
      labels: {app.kubernetes.io/name: limpet-witness}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      # A node with a member and the witness would have two of three votes. The scheduler
      # applies these rules both ways: they also keep members away from the witness.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: {app.kubernetes.io/name: limpet}
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: topology.kubernetes.io/zone
              labelSelector:
                matchLabels: {app.kubernetes.io/name: limpet}
      containers:
      - name: limpet
        image: limpet:latest
        imagePullPolicy: IfNotPresent
        command: [limpet, witness]
        env:
        - name: LIMPET_WITNESS_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: LIMPET_WITNESS_INVITE
          value: /etc/limpet/invite
        - name: LIMPET_WITNESS_DATA_DIR
          value: /var/lib/limpet/data
        - name: LIMPET_WITNESS_LISTEN_PEER_ADDRESS
          value: "off"
        - name: LIMPET_WITNESS_LISTEN_STATUS_ADDRESS
          value: ":2391"
        ports:
        - {name: status, containerPort: 2391}
        livenessProbe:
          httpGet: {path: /livez, port: status}
          periodSeconds: 10
          timeoutSeconds: 5
          failureThreshold: 6
        # Ready: it has a vote, a connection to a member, and a disk that works.
        readinessProbe:
          httpGet: {path: /health, port: status}
          periodSeconds: 5
          timeoutSeconds: 5
          failureThreshold: 3
        resources:
          requests: {cpu: 10m, memory: 32Mi}
          limits: {memory: 128Mi}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: data, mountPath: /var/lib/limpet}
        - {name: invite, mountPath: /etc/limpet, readOnly: true}
      volumes:
      - name: invite
        secret:
          secretName: limpet-witness
          items:
          - {key: invite, path: invite}
  # Not an emptyDir: while a member is away, the witness has the second copy of new writes.
  volumeClaimTemplates:
  - metadata:
      name: data
    spec:
      accessModes: [ReadWriteOnce]
      resources:
        requests: {storage: 1Gi}
---
# The witness may connect to the members' peer port and to DNS. All pods may read its status.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: limpet-witness
  labels: {app.kubernetes.io/name: limpet-witness}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: limpet-witness}
  policyTypes: [Ingress, Egress]
  ingress:
  - from:
    - namespaceSelector: {}
    ports:
    - {port: 2391}
  egress:
  - to:
    - podSelector:
        matchLabels: {app.kubernetes.io/name: limpet}
    ports:
    - {port: 2380}
  - ports:
    - {port: 53}
    - {port: 53, protocol: UDP}
---
# Members accept the witness at their peer port, but not at their client port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: limpet-from-witness
  labels: {app.kubernetes.io/name: limpet}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: limpet}
  policyTypes: [Ingress]
  ingress:
  - from:
    - podSelector:
        matchLabels: {app.kubernetes.io/name: limpet-witness}
    ports:
    - {port: 2380}
