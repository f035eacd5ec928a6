# Example only. Create the real objects without writing the keys to a manifest:
#
#   (umask 077 && for key in token peer link; do openssl rand -hex 32 > $key.key; done)
#   kubectl create secret generic refrain-token-key --from-file=token.key,peer.key,link.key
#   kubectl create configmap refrain-key-files \
#       --from-literal=REFRAIN_PEER_KEY_FILE=/secrets/peer.key \
#       --from-literal=REFRAIN_LINK_KEY_FILE=/secrets/link.key
#
# Back up the Secret and the ConfigMap elsewhere. Stored preferences and sent links depend on them.
apiVersion: v1
kind: Secret
metadata:
  name: refrain-token-key
  labels:
    app.kubernetes.io/name: refrain
type: Opaque
stringData:
  # Each must be 64 hex digits. These placeholders are deliberately invalid.
  token.key: replace-with-the-output-of-openssl-rand-hex-32
  peer.key: replace-with-the-output-of-openssl-rand-hex-32
  link.key: replace-with-the-output-of-openssl-rand-hex-32
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: refrain-key-files
  labels:
    app.kubernetes.io/name: refrain
data:
  REFRAIN_PEER_KEY_FILE: /secrets/peer.key
  REFRAIN_LINK_KEY_FILE: /secrets/link.key
