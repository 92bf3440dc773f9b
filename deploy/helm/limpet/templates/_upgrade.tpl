{{- /* limpet.describe prints, in JSON, what the spec of a member's pod says about clients and copies of the data. */ -}}
{{- define "limpet.describe" }}
{{- $env := dict }}
{{- range .containers }}
{{- if eq .name "limpet" }}
{{- range .env }}
{{- $_ := set $env .name (toString (default "" .value)) }}
{{- end }}
{{- end }}
{{- end }}

{{- $store := print " at " (get $env "LIMPET_S3_ENDPOINT") }}
{{- $backup := get $env "LIMPET_BACKUP" }}
{{- if hasPrefix "s3://" $backup }}
{{- $backup = print $backup $store }}
{{- end }}
{{- /* The members know every claim by the same path, and remember the key for that path. */ -}}
{{- $place := $backup }}
{{- range .volumes }}
{{- if and $backup (eq .name "backup") .persistentVolumeClaim }}
{{- $backup = print "the claim " .persistentVolumeClaim.claimName }}
{{- end }}
{{- end }}

{{- $bucket := get $env "LIMPET_S3_BUCKET" }}
{{- if $bucket }}
{{- $bucket = print $bucket $store }}
{{- end }}

{{- $hasKey := not (empty (get $env "LIMPET_BACKUP_PUBLIC_KEY")) }}
{{- $facts := dict "clientURLs" (get $env "LIMPET_LISTEN_CLIENT_URLS") "backup" $backup "place" $place "bucket" $bucket "hasKey" $hasKey }}
{{- $_ := set $facts "retention" (get $env "LIMPET_AUTO_COMPACTION_RETENTION") }}
{{- set $facts "restoresIfEmpty" (hasKey $env "LIMPET_RESTORE_IF_EMPTY") | toJson }}
{{- end }}

{{- /* limpet.installed is limpet.describe for the installed members, with their number as replicas. isScaled says that
kubectl scale has set that number. Without a cluster, as in helm template, nothing is installed. */ -}}
{{- define "limpet.installed" }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace "limpet" }}
{{- $pod := dig "spec" "template" "spec" dict $set }}
{{- $replicas := dig "spec" "replicas" 0 $set }}

{{- /* To resize volumes, people delete the StatefulSet with --cascade=orphan, and then upgrade. */ -}}
{{- if and .Release.IsUpgrade (not $set) }}
{{- range (lookup "v1" "Pod" .Release.Namespace "").items }}
{{- if regexMatch "^limpet-[0-9]+$" .metadata.name }}
{{- $pod = .spec }}
{{- $replicas = add1 $replicas }}
{{- end }}
{{- end }}
{{- end }}

{{- $isScaled := false }}
{{- range dig "metadata" "managedFields" list $set }}
{{- if hasKey (dig "fieldsV1" "f:spec" dict .) "f:replicas" }}
{{- $isScaled = or $isScaled (eq (toString .subresource) "scale") }}
{{- end }}
{{- end }}

{{- $installed := include "limpet.describe" $pod | fromJson }}
{{- $_ := set $installed "replicas" $replicas }}
{{- set $installed "isScaled" $isScaled | toJson }}
{{- end }}

{{- /* limpet.checkLosses fails if the StatefulSet .set would have fewer members, copies, history or encryption than the
installed one, or a new unencrypted copy, unless a value asks for that. It names all such values at once.

An empty text asks for nothing: it may be an unset variable, or an earlier chart's default after --reuse-values. */ -}}
{{- define "limpet.checkLosses" }}
{{- $values := .root.Values }}
{{- $backup := default dict $values.backup }}
{{- $old := include "limpet.installed" .root | fromJson }}
{{- $new := include "limpet.describe" .set.spec.template.spec | fromJson }}
{{- $losses := list }}

{{- $had := int $old.replicas }}
{{- $gets := int .set.spec.replicas }}
{{- /* After kubectl scale, a value from an earlier upgrade looks the same as one that was typed now. */ -}}
{{- if and (lt $gets $had) (or $old.isScaled (kindIs "invalid" $values.replicas)) }}
{{- $losses = append $losses (printf "only %d of %d members would stay: set replicas=%d. For fewer, see limpet help kubernetes/scale-down" $gets $had $had) }}
{{- end }}

{{- $witness := ($values.witness).enabled }}
{{- if and (not $witness) (not (kindIs "bool" $witness)) (lookup "apps/v1" "StatefulSet" .root.Release.Namespace "limpet-witness") }}
{{- $losses = append $losses "the witness would be deleted: set witness.enabled to true, or to false" }}
{{- end }}

{{- if and $old.backup (not $new.backup) (not (has "none" (list $backup.place $backup.claim))) }}
{{- $value := ternary "claim" "place" (hasPrefix "the claim " $old.backup) }}
{{- $losses = append $losses (printf "the backup in %s would end: set the values under backup again, or backup.%s=none" $old.backup $value) }}
{{- end }}
{{- if and $old.bucket (not $new.bucket) (ne (toString $values.s3.bucket) "none") }}
{{- $losses = append $losses (printf "the snapshots in the bucket %s would end: set the values under s3 again, or s3.bucket=none" $old.bucket) }}
{{- end }}
{{- if and $old.restoresIfEmpty $new.backup (kindIs "invalid" $backup.restoreIfEmpty) }}
{{- $losses = append $losses "an empty member would no longer restore itself: set backup.restoreIfEmpty to true, or to false" }}
{{- end }}
{{- if and $old.retention (ne $old.retention $new.retention) (kindIs "invalid" $values.historyRetention) }}
{{- $losses = append $losses (printf "history would be kept for %[1]s: set historyRetention=%[2]s again, or historyRetention=%[1]s" $new.retention $old.retention) }}
{{- end }}

{{- $setKey := "set backup.publicKey to a key from limpet backup key, or to none for no encryption. In the chart, that value replaces limpet backup enable" }}
{{- $needsKey := and (not $new.hasKey) (ne (toString $backup.publicKey) "none") }}
{{- if and $new.backup (eq $new.place $old.place) $old.hasKey (not $new.hasKey) }}
{{- $losses = append $losses (printf "the backup in %s is encrypted, and cannot continue without its key: set backup.publicKey again. To end the encryption, see limpet help kubernetes/upgrade-with-helm" $old.backup) }}
{{- else if and $needsKey $new.backup (ne $new.backup $old.backup) }}
{{- $losses = append $losses (printf "the backup in %s would be unencrypted: %s" $new.backup $setKey) }}
{{- end }}
{{- if and $needsKey $new.bucket (or $old.hasKey (ne $new.bucket $old.bucket)) }}
{{- $losses = append $losses (printf "the snapshots in the bucket %s would be unencrypted: %s" $new.bucket $setKey) }}
{{- end }}

{{- /* With the values under job, only the Job is used. It must also restore an unencrypted backup. */ -}}
{{- if and $losses (not (or ($values.job).restore ($values.job).recover)) }}
{{- $reuse := ternary "\nHelm forgets the values of the installed release, unless you give --reset-then-reuse-values." "" .root.Release.IsUpgrade }}
{{- fail (printf "nothing was changed, because\n- %s%s" (join "\n- " $losses) $reuse) }}
{{- end }}
{{- end }}
