# For fewer usable nodes than members, such as a tainted control plane and two workers.
# Pods then share a node, and do not wait for a tainted one. They also do that in a drain.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
- target: {kind: StatefulSet, name: limpet}
  patch: |
    - {op: add, path: /spec/template/spec/topologySpreadConstraints/0/nodeTaintsPolicy, value: Honor}
