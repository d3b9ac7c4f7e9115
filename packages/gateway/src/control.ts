// The entry point for the CLI commands that control a peer. It exports only modules that do not load libp2p.

export {
  isLoopback,
  isLoopbackHost,
  parseListenAddress,
  startListening,
  type ListenAddress
} from './http/listen-address.js'
export { toJsonText } from './http/reply.js'
export { assertValidHttpSettings, httpSettingsSchema, type HttpSettings } from './http/settings.js'
export { assertValidTcpSettings, tcpSettingsSchema, type TcpSettings } from './tcp-listener.js'
