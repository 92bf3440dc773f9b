{{- /* limpet.stored prints the value of .key in the Secret .name, if this release has made that Secret. Helm deletes
what a chart no longer renders, so the chart must render such a Secret also without its value. Without a cluster, as in
helm template, it prints nothing. */ -}}
{{- define "limpet.stored" }}
{{- $secret := lookup "v1" "Secret" .root.Release.Namespace .name }}
{{- $owner := dig "metadata" "annotations" "meta.helm.sh/release-name" "" $secret }}
{{- /* kubectl replace drops that annotation, but Helm remains a manager of the Secret's fields. */ -}}
{{- range dig "metadata" "managedFields" list $secret }}
{{- if and (not $owner) $.root.Release.IsUpgrade (hasPrefix "helm" (toString .manager)) }}
{{- $owner = $.root.Release.Name }}
{{- end }}
{{- end }}
{{- if eq $owner .root.Release.Name }}
{{- dig "data" .key "" $secret | b64dec }}
{{- end }}
{{- end }}

{{- /* limpet.token prints the token for the chart's Secret; nothing if the user makes the Secret. token.replaces names
the old token instead of being a switch, so that it has no effect when later upgrades reuse the values. */ -}}
{{- define "limpet.token" }}
{{- $token := .Values.token }}
{{- $stored := include "limpet.stored" (dict "root" . "name" $token.secret "key" "token") }}
{{- if and $token.value (or (not $stored) (eq $stored (toString $token.replaces))) }}
{{- $token.value }}
{{- else }}
{{- $stored }}
{{- end }}
{{- end }}
