// Only a peer with an HTTP or gRPC listener loads these modules.

export { GrpcConnection, rejectGrpcConnection } from './grpc/grpc-connection.js'
export type { AssetSet, ServedAssets } from './http/assets.js'
export { IdempotencyKeyStore } from './http/idempotency-key-store.js'
export { defaultHttpLimits } from './http/limits.js'
export { HttpListener, type HttpListenerInit } from './http/listener.js'
export { createHttpConnectionRejecter } from './http/member-requests.js'
export { openApiPath } from './http/openapi.js'
