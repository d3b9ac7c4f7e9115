// The process that runs the service in the benchmark case `Instar without versions` (see `subjects/bare.ts`).

import { Socket } from 'node:net'
import { Channel, SocketTransport } from '@instar/rpc'
import { decodeValue, encodeValue } from '@instar/simulator-runtime/codec'
import { bareChannelLimits, bareHostSocketFd } from '../subjects/bare-host-socket.js'

const methods: Readonly<Record<string, (...args: unknown[]) => unknown>> = { echo: bytes => bytes }

new Channel({
  transport: new SocketTransport(new Socket({ fd: bareHostSocketFd, readable: true, writable: true })),
  limits: bareChannelLimits,
  onCall: async ({ method }, body) => encodeValue(await methods[method]?.(...(decodeValue(body) as unknown[])))
})
process.on('SIGINT', () => undefined)
process.on('disconnect', () => process.exit(0))
