import { randomBytes } from 'node:crypto'
import { CallError, omitUndefined } from '@instar/formats'
import {
  type CallHeader,
  ChannelPool,
  createConnectionModules,
  decodeSubscribeBody,
  encodeHello,
  encodeSubscriptionUpdate,
  exchangeHellos,
  Libp2pTransport,
  pullMethod,
  type RpcHello,
  rpcProtocol,
  watchMethod
} from '@instar/rpc'
import { decodeValue, encodeValue, openSessionMethodName } from '@instar/simulator-runtime/codec'
import type { PrivateKey } from '@libp2p/interface'
import { createLibp2p } from 'libp2p'

export const network = 'ab'.repeat(32)

export interface FakePeer {
  readonly peerId: string
  readonly address: string
  /** All calls that were executed, in order. */
  readonly executed: { readonly header: CallHeader; readonly args: unknown }[]
  /** Runs before each call. If this hook returns an error, the call fails with that error and is not executed. */
  refuse: (header: CallHeader) => CallError | undefined
  /** Runs after each call. If this hook returns an error, the caller receives the error instead of the response. */
  loseAnswer: (header: CallHeader) => CallError | undefined
  /** Aborts all streams without sending a goodbye message. */
  cut(): void
  tell(hello: Partial<RpcHello>): void
  stop(): Promise<void>
}

/**
 * Starts a fake peer on loopback with real libp2p. It records all calls, and returns each call's arguments as the result. It deduplicates
 * retried requests, and its sessions never expire. A watched query has a single result: the peer's id.
 */
export async function startFakePeer(
  init: Partial<RpcHello> & { identity?: PrivateKey; port?: number } = {}
): Promise<FakePeer> {
  const { identity, port = 0, ...fields } = init
  let hello: RpcHello = {
    format: { min: 1, max: 1 },
    network,
    role: 'peer',
    class: 'set',
    running: 1,
    served: [1, 1],
    versions: [],
    instar: '0.0.0',
    ...fields
  }
  const node = await createLibp2p({
    ...omitUndefined({ privateKey: identity }),
    addresses: { listen: [`/ip4/127.0.0.1/tcp/${port}`] },
    ...createConnectionModules(),
    connectionMonitor: { enabled: false }
  })
  const pool = new ChannelPool({ open: () => Promise.reject(new Error('a fake peer dials nobody')) })
  const answers = new Map<string, Uint8Array>()
  const peer: FakePeer = {
    peerId: node.peerId.toString(),
    address: String(node.getMultiaddrs()[0]),
    executed: [],
    refuse: () => undefined,
    loseAnswer: () => undefined,
    cut: () => pool.all().forEach(({ channel }) => channel.abort('cut')),
    tell(change) {
      hello = { ...hello, ...change }
      for (const { channel } of pool.all()) channel.sendHello(encodeHello(hello))
    },
    async stop() {
      await pool.close()
      await node.stop()
    }
  }

  async function answer(header: CallHeader, body: Uint8Array): Promise<Uint8Array> {
    const refusal = peer.refuse(header)
    if (refusal !== undefined) throw refusal
    if (header.method === openSessionMethodName) return encodeValue(randomBytes(16).toString('hex'))
    if (header.method === pullMethod) return new Promise(() => undefined)
    const opening = header.method === watchMethod ? decodeSubscribeBody(body) : undefined
    if (opening?.verdict === 'accept')
      return encodeSubscriptionUpdate({
        ...opening.value,
        outcome: { id: 'a', bytes: encodeValue(peer.peerId), isReset: false }
      })
    const key = `${header.session} ${header.seq}`
    let result = header.session === undefined ? undefined : answers.get(key)
    if (result === undefined) {
      const args = decodeValue(body)
      peer.executed.push({ header, args })
      result = encodeValue(args)
      answers.set(key, result)
    }
    const lost = peer.loseAnswer(header)
    if (lost !== undefined) throw lost
    return result
  }

  await node.handle(rpcProtocol, async (stream, connection) => {
    const caller = connection.remotePeer.toString()
    try {
      pool.add(caller, await exchangeHellos({ transport: new Libp2pTransport(stream), hello, onCall: answer }))
    } catch {
      // Safe to ignore: the test checks the same error on the caller's side.
    }
  })
  return peer
}

/** Creates a function that returns this error for the first `times` calls. */
export function failFirstCalls(
  times: number,
  error: ConstructorParameters<typeof CallError>
): () => CallError | undefined {
  let left = times
  return () => (left-- > 0 ? new CallError(...error) : undefined)
}
