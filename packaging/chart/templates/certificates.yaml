{{- $name := include "quorate.name" . }}
{{- $domain := include "quorate.domain" . }}
{{- range $side, $tls := pick .Values.tls "client" "peer" }}
{{- if and $tls.enabled (not $tls.secret) }}
{{- $suffix := printf "-%s-tls" $side }}
{{- $commonName := include "quorate.commonName" (list $ $side) }}
{{- $hosts := list $domain (print "*." $domain) }}
{{- if eq $side "client" }}
{{- $service := print $name "." $.Release.Namespace }}
{{- $hosts = concat $hosts (list $name $service (print $service ".svc") (print $service ".svc." $.Values.clusterDomain) "localhost") $tls.extraNames }}
{{- end }}
{{- $names := list }}
{{- $addresses := list }}
{{- range $hosts }}
{{- if regexMatch "^[0-9.]+$|:" . }}{{ $addresses = append $addresses . }}{{ else }}{{ $names = append $names . }}{{ end }}
{{- end }}
---
{{- if $.Values.tls.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "quorate.metadata" (list $ $suffix) | nindent 2 }}
spec:
  secretName: {{ $name }}{{ $suffix }}
  issuerRef: {{ toJson $.Values.tls.issuerRef }}
  commonName: {{ $commonName }}
  dnsNames: {{ toJson $names }}
  {{- with $addresses }}
  ipAddresses: {{ toJson . }}
  {{- end }}
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256}
{{- else }}
{{- /* Each side has its own authority, which upgrades and later installations keep. The certificate is signed anew if its names change. */}}
{{- $old := lookup "v1" "Secret" $.Release.Namespace (print $name $suffix) }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "quorate.metadata" (list $ $suffix) | nindent 2 }}
  annotations:
    # The volumes outlive the release, and so must the authority that its clients trust.
    helm.sh/resource-policy: keep
    quorate/hosts: {{ join "," $hosts | quote }}
type: kubernetes.io/tls
{{- $authority := dig "data" "ca.crt" "" $old | b64dec }}
{{- if eq (dig "metadata" "annotations" "quorate/hosts" "" $old) (join "," $hosts) }}
data: {{ toJson $old.data }}
{{- else }}
{{- $ca := "" }}
{{- if $old }}
{{- $ca = buildCustomCert (get $old.data "ca.crt") (get $old.data "ca.key") }}
{{- else }}
{{- $ca = genCAWithKey (printf "%s %s authority" $name $side) 3650 (genPrivateKey "ecdsa") }}
{{- end }}
{{- $authority = $ca.Cert }}
{{- $signed := genSignedCertWithKey $commonName $addresses $names 3650 $ca (genPrivateKey "ecdsa") }}
data:
  ca.crt: {{ b64enc $ca.Cert }}
  ca.key: {{ b64enc $ca.Key }}
  tls.crt: {{ b64enc $signed.Cert }}
  tls.key: {{ b64enc $signed.Key }}
{{- end }}
{{- if eq $side "client" }}
---
# For applications, which must not get the private keys in the Secret.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "quorate.metadata" (list $ "-ca") | nindent 2 }}
data:
  ca.crt: {{ quote $authority }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
