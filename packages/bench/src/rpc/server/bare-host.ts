// The process that runs the service in the benchmark case `Instar without versions` (see `subjects/bare.ts`).

import { Socket } from 'node:net'
import { Channel, SocketTransport } from '@instar/rpc'
import { decodeValue, encodeValue } from '@instar/simulator-runtime/codec'
import { unversionedChannelLimits, unversionedHostSocketFd } from '../subjects/bare-host-socket.js'

const methods: Readonly<Record<string, (...args: unknown[]) => unknown>> = { echo: bytes => bytes }

new Channel({
  transport: new SocketTransport(new Socket({ fd: unversionedHostSocketFd, readable: true, writable: true })),
  limits: unversionedChannelLimits,
  onCall: async ({ method }, body) => encodeValue(await methods[method]?.(...(decodeValue(body) as unknown[])))
})
process.on('SIGINT', () => undefined)
process.on('disconnect', () => process.exit(0))
