image: { tag: 20270102 }
service:
  type: LoadBalancer
  annotations: { owner: shop }
  loadBalancerSourceRanges: [192.0.2.0/24]
  externalTrafficPolicy: Local
  hosts: [lb.outlast.example]
ingress:
  http: { host: outlast.example, className: nginx, tlsSecret: public }
  grpc: { host: grpc.outlast.example, annotations: { nginx.ingress.kubernetes.io/backend-protocol: GRPCS } }
