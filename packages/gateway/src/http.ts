// Only a peer with an HTTP or gRPC listener loads these modules.

export { GrpcConnection, refuseGrpc } from './grpc/grpc-connection.js'
export type { AssetSet, ServedAssets } from './http/assets.js'
export { KeyStore } from './http/key-store.js'
export { defaultHttpLimits } from './http/limits.js'
export { Listener, type ListenerInit } from './http/listener.js'
export { createRefuser } from './http/member-requests.js'
export { openApiPath } from './http/openapi.js'
