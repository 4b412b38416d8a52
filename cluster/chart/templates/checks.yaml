{{- /* Refuses the changes that an existing store would not survive. */}}
{{- $name := include "catena.name" . }}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,44}$" $name) }}
{{- fail "the name of the release, or fullnameOverride, must have up to 45 small letters, digits and hyphens, and begin with a letter" }}
{{- end }}

{{- /* All charts of a release share this table. */}}
{{- if hasKey .Release (print "store " $name) }}
{{- fail (printf "two stores would have the name %s: give the new one a fullnameOverride" $name) }}
{{- end }}
{{- $_ := set .Release (print "store " $name) true }}

{{- /* A changed alias looks like a further store, so a further store needs a fullnameOverride. */}}
{{- $ownNames := list }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- $release := dig "metadata" "annotations" "meta.helm.sh/release-name" "" . }}
{{- $chart := dig "metadata" "annotations" "catena/chart" $.Chart.Name . }}
{{- $mayBeOwn := or (eq $chart $.Chart.Name) (not $.Values.fullnameOverride) }}
{{- if and (eq $release $.Release.Name) $mayBeOwn (contains "--stateful-set=" (toJson .spec)) }}
{{- $ownNames = append $ownNames .metadata.name }}
{{- end }}
{{- end }}
{{- if and $ownNames (not (has $name $ownNames)) }}
{{- fail (printf "under the name %s, the store would start empty: set fullnameOverride to %s, or to another name for a further store" $name (first $ownNames)) }}
{{- end }}

{{- $founding := dig "metadata" "annotations" "catena/founded" "" (lookup "v1" "ConfigMap" .Release.Namespace $name) }}
{{- if contains (ternary "http://" "https://" .Values.tls.enabled) $founding }}
{{- fail "tls.enabled cannot change while the store's volumes and ConfigMap exist: restore a backup in a new release" }}
{{- end }}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $root := print $name "-root" }}
{{- if and $founding (contains (quote $root) (toJson .spec)) (not $.Values.auth.existingSecret) (not (lookup "v1" "Secret" $.Release.Namespace $root)) }}
{{- fail (printf "the Secret %s is missing, and the store keeps its password: create it again with the key `password`" $root) }}
{{- end }}
{{- if ne (contains "--listen-peer-urls=https:" (toJson .spec)) $.Values.tls.enabled }}
{{- fail "tls.enabled cannot change, because the members know each other by their URLs: restore a backup in a new release" }}
{{- end }}
{{- if and (contains "--root-password-file" (toJson .spec)) (not $.Values.auth.enabled) }}
{{- fail "auth.enabled cannot be turned off: authentication would stay on in the store, and the backups would lose their password" }}
{{- end }}
{{- /* In 0.5.0, the Secrets were a part of the release. The upgrade deletes them if they have lost their annotation. */}}
{{- if not (dig "metadata" "annotations" "catena/chart" "" .) }}
{{- range $suffix, $values := dict "tls" $.Values.tls "root" $.Values.auth }}
{{- $secret := lookup "v1" "Secret" $.Release.Namespace (print $name "-" $suffix) }}
{{- if and $secret (not $values.existingSecret) (not (dig "metadata" "annotations" "helm.sh/resource-policy" "" $secret)) }}
{{- fail (printf "first run: kubectl -n %s annotate secret %s-%s helm.sh/resource-policy=keep" $.Release.Namespace $name $suffix) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
