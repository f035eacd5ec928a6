# Client Service. Any ready node can serve any request. A gRPC connection stays on one node, so
# clients that need failover should list all three (refrain-0.refrain-peers.NAMESPACE.svc, ...).
apiVersion: v1
kind: Service
metadata:
  name: refrain
  labels:
    app.kubernetes.io/name: refrain
spec:
  selector:
    app.kubernetes.io/name: refrain
  ports:
    - name: grpc
      port: 7400
      targetPort: clients
      appProtocol: https
---
# Service for one-click unsubscribe links (`/u/`) and browser signals (`POST /v1/.../signals`),
# which senders do not retry. It includes nodes that are not ready: a node without a quorum spools
# the opt-out, returns 202 and replays it later. Do not route other traffic here.
apiVersion: v1
kind: Service
metadata:
  name: refrain-links
  labels:
    app.kubernetes.io/name: refrain
spec:
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: refrain
  ports:
    - name: http
      port: 7400
      targetPort: clients
      appProtocol: https
---
# Peer Service, which gives each pod a DNS name. It includes pods that are not ready, because nodes
# must reach each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: refrain-peers
  labels:
    app.kubernetes.io/name: refrain
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: refrain
  ports:
    - name: peers
      port: 7401
      targetPort: peers
    - name: grpc
      port: 7400
      targetPort: clients
      appProtocol: https
