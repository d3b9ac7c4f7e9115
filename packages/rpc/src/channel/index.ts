// Entry point for the host process. This file must not import libp2p, because the host only needs a socket to its peer.
export type { CallHandler } from './calls.js'
export { Channel } from './channel.js'
export { enableBufferGc } from '../transport/buffer-gc.js'
export { SocketTransport } from '../transport/socket.js'
