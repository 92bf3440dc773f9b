{{- /* The objects of deploy/kubernetes/base, with the values put in. */ -}}
{{- range $path, $_ := .Files.Glob "manifests/base/*.yaml" }}
{{- range $text := splitList "\n---\n" ($.Files.Get $path) }}
{{- $object := fromYaml $text }}
{{- if eq $object.kind "StatefulSet" }}
{{- include "limpet.members" (dict "set" $object "root" $) }}
{{- else if and (eq $object.kind "PodDisruptionBudget") ($.Values.witness).enabled }}
{{- $patch := (last (fromYaml ($.Files.Get "manifests/overlays/witness/kustomization.yaml")).patches).patch | fromYaml }}
{{- $_ := set $object "spec" (dict "minAvailable" (int $.Values.replicas) "selector" (pick $patch.spec.selector "matchExpressions")) }}
{{- else if and (eq $object.kind "NetworkPolicy") (or $.Values.s3.bucket ($.Values.backup).place) }}
{{- $_ := set $object.spec "egress" (append $object.spec.egress (dict "ports" (list (dict "port" (int $.Values.s3.port))))) }}
{{- end }}
{{- $budgetOfOne := and (eq $object.kind "PodDisruptionBudget") (eq (int $.Values.replicas) 1) }}
{{- if not (or $budgetOfOne (eq $object.kind "Kustomization")) }}
---
{{ toYaml $object }}
{{- end }}
{{- end }}
{{- end }}
{{- if .Values.token.value }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Values.token.secret }}
  labels: {app.kubernetes.io/name: limpet}
stringData:
  token: {{ .Values.token.value | quote }}
{{- end }}
