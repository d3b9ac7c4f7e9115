/** The server to which a client process connects, and the method that the client calls. This is plain data, because it is sent between processes. */
export type RpcBenchTarget =
  | { readonly kind: 'raw' | 'channel' | 'bare'; readonly address: string }
  | { readonly kind: 'grpc' | 'http2'; readonly address: string; readonly certificate: string }
  | {
      readonly kind: 'instar'
      readonly ticket: string
      readonly peer: string
      readonly method: 'echo' | 'write' | 'record'
      readonly version: number
    }

/** The benchmark cases whose server is `server/main.ts`. Instar peers are started with the `instar` command instead. */
export type BaselineServerKind = Exclude<RpcBenchTarget['kind'], 'instar'>
