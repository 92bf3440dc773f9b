# Two members and a witness, on three nodes. The Secret limpet-witness with the invite
# is not here: docs/kubernetes.md says how to make it.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../../base
- witness.yaml
replicas:
- {name: limpet, count: 2}
patches:
- patch: |
    apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: limpet}
    spec:
      template:
        spec:
          containers:
          - name: limpet
            env:
            - name: LIMPET_BOOTSTRAP_EXPECT
              value: "2"
            - name: LIMPET_EXPECT_WITNESS
              value: "true"
# One budget for all votes. It is a minimum, because maxUnavailable would not count the
# witness while its pod does not exist.
- patch: |
    apiVersion: policy/v1
    kind: PodDisruptionBudget
    metadata: {name: limpet}
    spec:
      maxUnavailable: null
      minAvailable: 2
      selector:
        matchLabels: null
        matchExpressions:
        - {key: app.kubernetes.io/name, operator: In, values: [limpet, limpet-witness]}
