// The entry point for the CLI commands that control a peer. It exports only modules that do not load libp2p.

export { isLoopback, isLoopbackHost, listenAt, parseListenAddress, type ListenAddress } from './http/listen-address.js'
export { toJsonText } from './http/reply.js'
export { assertHttp, httpSettingsSchema, type HttpSettings } from './http/settings.js'
export { assertTcp, tcpSettingsSchema, type TcpSettings } from './tcp-listener.js'
