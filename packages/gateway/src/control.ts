// The commands that control a peer need these parts, and must not load libp2p.

export { isLoopback, isLoopbackHost, listenAt, parseListenAddress, type ListenAddress } from './http/listen-address.js'
export { toJsonText } from './http/reply.js'
export { assertHttp, httpSettingsSchema, type HttpSettings } from './http/settings.js'
export { assertTcp, tcpSettingsSchema, type TcpSettings } from './tcp-listener.js'
