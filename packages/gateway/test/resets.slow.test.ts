import { once } from 'node:events'
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { ProgramGate } from '@instar/driver'
import { relayConnections } from '@instar/driver/sockets'
import { createTransportPair, Tunnel } from '@instar/rpc'
import { describe, expect, onTestFinished, test } from 'vitest'
import { OutgoingMemberConnections } from '../src/members/outgoing.js'
import { TcpListener } from '../src/tcp-listener.js'
import { startListener } from './http-listener.js'

const host = '127.0.0.1'

async function listen(server: Server): Promise<number> {
  await once(server.listen(0, host), 'listening')
  onTestFinished(() => void server.close())
  return (server.address() as AddressInfo).port
}

/** Reads a connection to its end, and says how it has ended. */
function awaitEnding(socket: Socket): Promise<string> {
  return once(socket.resume(), 'end').then(
    () => 'clean',
    () => 'reset'
  )
}

/** Opens one connection to a program's `tcp` endpoint, and sends some bytes in each direction. */
async function open(way: string) {
  const server = createServer({ allowHalfOpen: true })
  const inner = await listen(server)
  const outer =
    way === 'a private network'
      ? await listen(relayConnections(createServer(), async () => connect(inner, host)))
      : inner
  const gate = new ProgramGate()
  gate.open({ revision: 1, ports: new Map([['port', outer]]) })
  const ignore = () => undefined
  const listener = new TcpListener({
    settings: { address: '0' },
    gate,
    holdMs: 60_000,
    health: { trackConnection: () => ignore },
    refusal: ignore,
    log: { warn: ignore }
  })
  const { port, stop } =
    way === 'a member'
      ? await startMember(listener)
      : { port: Number(new URL(await listener.start()).port), stop: () => listener.stop() }
  onTestFinished(stop)
  const caller = connect({ host, port, allowHalfOpen: true })
  const [program] = (await once(server, 'connection')) as [Socket]
  for (const socket of [caller, program]) socket.write('half')
  await Promise.all([once(caller, 'data'), once(program, 'data')])
  return { caller, program, gate, stop }
}

/** Starts the address at which the program of another member calls the listener. */
async function startMember(listener: TcpListener) {
  const [near, transport] = createTransportPair()
  const tunnel = new Tunnel({
    transport,
    onOpen: async () => socket => listener.acceptMember({ socket, peer: 'a', isSelf: false, version: () => 1 })
  })
  const outgoing = new OutgoingMemberConnections({
    dial: async () => near,
    protocolOf: () => Promise.reject(new Error('refused'))
  })
  const to = { peer: 'b', kind: 'tcp', label: new Uint8Array(), isReachable: true, onOutcome: undefined } as const
  const port = await listen(
    createServer({ allowHalfOpen: true, pauseOnConnect: true }, socket => outgoing.connect(socket, to))
  )
  return { port, stop: () => outgoing.stop().then(() => tunnel.closed) }
}

describe.for(['the listener', 'a private network', 'a member'])('a TCP connection through %s', way => {
  describe.for([
    ['caller', 'program'],
    ['program', 'caller']
  ] as const)('from the %s to the %s', ([from, to]) => {
    test.for(['is open', 'has ended'])('passes a reset on if the other direction %s', async other => {
      const ends = await open(way)
      if (other === 'has ended') await Promise.all([awaitEnding(ends[from]), once(ends[to].end(), 'finish')])
      ends[from].resetAndDestroy()
      expect(await awaitEnding(ends[to])).toBe('reset')
    })

    test('passes all bytes and a clean end on, although the sender has already closed', async () => {
      const ends = await open(way)
      ends[to].end()
      ends[from].end(Buffer.alloc(5e6))
      expect((await buffer(ends[to])).byteLength).toBe(5e6)
    })
  })

  test.for(['a switch', 'a peer that stops'])('is reset at both ends by %s', async cause => {
    const { caller, program, gate, stop } = await open(way)
    const endings = Promise.all([awaitEnding(caller), awaitEnding(program)])
    await (cause === 'a switch' ? gate.drain(0) : stop())
    expect(await endings).toEqual(['reset', 'reset'])
  })
})

describe.for(['a reset by the program', 'a switch', 'a peer that stops'])(
  'a response without a length does not look complete after %s',
  cause => {
    async function start() {
      const sockets: Socket[] = []
      const started = await startListener({
        program: ({ socket }) => sockets.push(socket) && socket.write('HTTP/1.0 200 OK\r\n\r\nhalf')
      })
      const cut = async () => {
        if (cause === 'a reset by the program') sockets[0]?.resetAndDestroy()
        else await (cause === 'a switch' ? started.gate.drain(0) : started.listener.stop())
      }
      return { ...started, cut }
    }

    test('to a caller with HTTP/1.1', async () => {
      const { begin, cut } = await start()
      const response = await begin('GET /a')
      await once(response, 'data')
      await Promise.all([expect(buffer(response)).rejects.toThrow('aborted'), cut()])
    })

    test('to a caller with HTTP/1.0', async () => {
      const { raw, cut } = await start()
      const caller = raw('GET /a HTTP/1.0\r\nHost: localhost\r\n\r\n')
      await once(caller, 'data')
      const [ending] = await Promise.all([awaitEnding(caller), cut()])
      expect(ending).toBe('reset')
    })
  }
)
