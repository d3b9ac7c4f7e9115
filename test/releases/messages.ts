// Reads the wire messages of the test vectors. `scripts/write-vectors.mjs` stores the results, and later builds must get the same ones.

import { invariant, parseDescriptor, parseTicket, type Verdict } from '@instar/formats'
import { openAnnouncement } from '@instar/network'
import { effectiveAdmissionRules, isPrivateNetwork, restoreTrustState } from '@instar/signer/internal'
import { decodeValue } from '@instar/simulator-runtime/codec'
import { claimedSignerOf } from '../../packages/network/dist/overlay/announcement-envelope.js'
import { decompress } from '../../packages/network/dist/overlay/compression.js'
import { decodeMessageContainer } from '../../packages/network/dist/overlay/container.js'
import { readTrustUpdateMessage } from '../../packages/network/dist/overlay/head-message.js'
import { decodeSyncMessage } from '../../packages/network/dist/sync/messages.js'
import { decodeRollCall } from '../../packages/network/dist/liveness/roll-call-streams.js'
import { parseConnectionLabel } from '../../packages/gateway/dist/members/connection-label.js'
import { decodeCallHeader } from '../../packages/rpc/dist/call/call-header.js'
import { decodeCallError } from '../../packages/rpc/dist/call/call-error-codec.js'
import { parseHello } from '../../packages/rpc/dist/hello/hello.js'
import { decodeEnvelope } from '../../packages/topics/dist/envelope.js'

const readers = {
  ticket: bytes => parseTicket(bytes.toString()),
  announcement: (bytes, network) => accepted(openAnnouncement(bytes, network)),
  shortAnnouncement: bytes => ({ signer: claimedSignerOf(bytes) }),
  compressed: bytes => ({ plain: Buffer.from(decompress(bytes, Infinity)).toString('base64') }),
  heads: bytes => accepted(readTrustUpdateMessage(accepted(decodeMessageContainer(bytes)))),
  sync: bytes => accepted(decodeSyncMessage(bytes)),
  descriptor: bytes => accepted(parseDescriptor(bytes)),
  trust(bytes, network) {
    const trusted = restoreTrustState(network, accepted(decodeMessageContainer(bytes)).parts)
    return { isPrivate: isPrivateNetwork(trusted), marked: [...effectiveAdmissionRules(trusted).support] }
  },
  tunnelLabel: bytes => parseConnectionLabel(bytes),
  rollCall: bytes => accepted(decodeRollCall(bytes)),
  hello: bytes => accepted(parseHello(bytes)),
  call: bytes => decodeCallHeader(bytes, true),
  topicEnvelope: bytes => decodeEnvelope(bytes, 1),
  value: bytes => decodeValue(bytes),
  failure: bytes => ({ code: decodeCallError(bytes).code, ...decodeCallError(bytes).detail })
} satisfies Record<string, (bytes: Buffer, network: string) => unknown>

export interface Message {
  readonly kind: keyof typeof readers
  readonly base64: string
  /** The id of the message's network. Absent if the message belongs to the first network of the vectors. */
  readonly network?: string
}

/** Returns the content of a message as JSON, with lengths in place of embedded bytes. Throws if this build cannot read it. */
export async function contentOf({ kind, base64, network }: Message, first: string): Promise<unknown> {
  const content: unknown = await readers[kind](Buffer.from(base64, 'base64'), network ?? first)
  return JSON.parse(
    JSON.stringify(content, function (this: Record<string, unknown>, key, value: unknown) {
      return this[key] instanceof Uint8Array ? `${this[key].length} bytes` : value
    })
  )
}

function accepted<T>(verdict: Verdict<T>): T {
  invariant(verdict.verdict === 'accept', `the message is accepted: ${JSON.stringify(verdict)}`)
  return verdict.value
}
