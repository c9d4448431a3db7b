{{/*
Takes a list of two maps, and merges the second into the first, much as `kubectl patch` does. The lists below are merged by the field that
identifies an item, and all other lists are replaced. Null removes a field. So does an empty string, because Helm 4 drops the nulls of
a parent's values.yaml. Helm's own `merge` does none of this.
*/}}
{{- define "levada.merge" }}
{{- $identifiers := dict "containers" "name" "env" "name" "ports" "name" "volumes" "name" "volumeMounts" "mountPath" }}
{{- $target := first . }}
{{- range $field, $new := last . }}
  {{- $old := get $target $field }}
  {{- if or (kindIs "invalid" $new) (and (hasKey $target $field) (eq (toString $new) "")) }}
    {{- $_ := unset $target $field }}
  {{- else if and (kindIs "map" $old) (kindIs "map" $new) }}
    {{- include "levada.merge" (list $old $new) }}
  {{- else if and (kindIs "slice" $old) (hasKey $identifiers $field) }}
    {{- $identifier := get $identifiers $field }}
    {{- $known := dict }}
    {{- range $old }}
      {{- $_ := set $known (get . $identifier) . }}
    {{- end }}
    {{- range $new }}
      {{- if hasKey $known (get . $identifier) }}
        {{- include "levada.merge" (list (get $known (get . $identifier)) .) }}
      {{- else }}
        {{- $old = append $old . }}
      {{- end }}
    {{- end }}
    {{- $_ := set $target $field $old }}
  {{- else }}
    {{- $_ := set $target $field $new }}
  {{- end }}
{{- end }}
{{- end }}
