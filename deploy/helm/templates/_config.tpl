{{/* A TOML value. Helm's toToml writes the integers of a values file as floats, which the proxy rejects. */}}
{{- define "shardwright.tomlValue" -}}
{{- if kindIs "map" . -}}
  {{- $pairs := list -}}
  {{- range $key, $value := . -}}
    {{- $pairs = append $pairs (printf "%s = %s" (toJson $key) (include "shardwright.tomlValue" $value)) -}}
  {{- end -}}
  {{- printf "{ %s }" (join ", " $pairs) -}}
{{- else -}}
  {{- toJson . -}}
{{- end -}}
{{- end }}

{{/* Half the history volume: the store can briefly exceed its budget, and a full emptyDir evicts the pod. */}}
{{- define "shardwright.historyBytes" -}}
{{- $size := .Values.proxy.persistence.size -}}
{{- $mebibytes := get (dict "Mi" 1 "Gi" 1024 "Ti" 1048576) (trunc -2 $size) -}}
{{- div (mul (regexFind "^[0-9]+" $size | atoi) $mebibytes 1048576) 2 -}}
{{- end }}

{{/* The chart's part of the proxy's configuration, as YAML. */}}
{{- define "shardwright.defaultConfig" -}}
{{- $account := dict "manager_user" .Values.shardAccount.user "manager_password_file" "/etc/shardwright/secrets/shard.password" -}}
{{- if .Values.shardAccount.caSecret }}{{ $_ := set $account "tls_ca" "/etc/shardwright/secrets/shard-ca.crt" }}{{ end -}}
proxy:
  listen: 0.0.0.0:3306
  tls_cert: /etc/shardwright/secrets/tls.crt
  tls_key: /etc/shardwright/secrets/tls.key
  require_tls: true
  workers: {{ .Values.proxy.workers }}
  shutdown_delay_s: {{ .Values.proxy.shutdownDelaySeconds }}
  shutdown_timeout_s: {{ .Values.proxy.shutdownTimeoutSeconds }}
meta:
  endpoints: {{ include "shardwright.metaEndpoints" . | splitList " " | toJson }}
  token_file: /etc/shardwright/secrets/cluster.token
  tls_ca: /etc/shardwright/secrets/meta-ca.crt
  dir: /var/lib/shardwright/proxy
history:
  dir: /var/lib/shardwright-history/proxy
  disk_bytes: {{ include "shardwright.historyBytes" . }}
audit:
  file: /var/lib/shardwright-history/audit.log
  file_bytes_max: {{ div (include "shardwright.historyBytes" . | atoi) 8 }}
peers:
  listen: 0.0.0.0:3308
admin:
  listen: 0.0.0.0:8080
  tls_cert: /etc/shardwright/secrets/tls.crt
  tls_key: /etc/shardwright/secrets/tls.key
  token_file: /etc/shardwright/secrets/admin.token
  hosts: {{ include "shardwright.proxyHosts" . | splitList " " | toJson }}
shards:
  {{- range .Values.shards }}
  - {{ merge (dict) . $account | toJson }}
  {{- end }}
new_shards: {{ merge (dict "name" "new" "host" "-") $account | toJson }}
{{- end }}

{{/* The proxy's configuration file. */}}
{{- define "shardwright.config" -}}
{{- $config := mergeOverwrite (include "shardwright.defaultConfig" . | fromYaml) .Values.proxy.config -}}
{{- range $section, $content := $config -}}
{{- $isList := kindIs "slice" $content -}}
{{- range ternary $content (list $content) $isList }}
{{ printf (ternary "[[%s]]" "[%s]" $isList) $section }}
{{- range $key, $value := . }}
{{ $key }} = {{ include "shardwright.tomlValue" $value }}
{{- end }}
{{ end -}}
{{- end -}}
{{- end }}
