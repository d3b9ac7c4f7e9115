import { omitUndefined } from '../primitives/defined.js'
import { concat, equals, fromString, toString } from 'uint8arrays'
import * as z from 'zod'
import { certificateBytesMax } from '../announcement/announcement.js'
import { fromHex, sha256Hex } from '../codec/hash.js'
import { parseBoundedJson, toCanonicalJson } from '../codec/json.js'
import { channelNameSchema, hexDigestSchema } from '../descriptor/fields.js'
import { InstarError } from '../errors.js'
import { tokenSecretPattern } from '../call/token.js'

/** The data that a new peer or a client needs to reach a network. People pass a ticket on as a single line of text. */
export interface Ticket {
  /** The network id (§6). */
  readonly network: string
  /** Addresses of peers at the time when the ticket was created. Each ends with `/p2p/<peer id>`. */
  readonly addresses: readonly string[]
  /** An invitation, with which the owner of the ticket can join the network (§5). A ticket with an invitation must be kept secret. */
  readonly invitation?: TicketInvitation | undefined
  /**
   * The secret of a token, with which a client can call every peer. A token turns the ticket into a connection string, which must be kept
   * secret.
   */
  readonly token?: string | undefined
  /** The channel that the new peer follows. Its operator cannot choose another one. */
  readonly channel?: string | undefined
}

/** The invitation in a ticket. Peers verify it before they admit the new peer. */
export interface TicketInvitation {
  /** The invitation document in base64, signed with the network's admission keys. */
  readonly document: string
  /** The private key that belongs to the invitation, in base64. */
  readonly secret: string
}

const prefix = 'instar1'
const checksumBytes = 4
const ticketCharactersMax = 12 * 1024
const addressesMax = 16

const ticketSchema = z.object({
  network: hexDigestSchema,
  addresses: z.array(z.string().min(1).max(256).startsWith('/')).max(addressesMax),
  token: z.string().regex(tokenSecretPattern).optional(),
  channel: channelNameSchema.optional(),
  invitation: z
    .object({ document: z.base64().max(Math.ceil(certificateBytesMax / 3) * 4), secret: z.base64().max(256) })
    .optional()
})

/**
 * Encodes a ticket as the prefix `instar1` and base58 text. The text contains canonical JSON, followed by the first four bytes of its
 * SHA-256 hash.
 *
 * @throws InstarError BadInput if `parseTicket` would refuse the ticket
 */
export function encodeTicket(ticket: Ticket): string {
  const { network, addresses, invitation, token, channel } = ticket
  const checked = ticketSchema.safeParse({ network, addresses, invitation, token, channel })
  if (!checked.success) {
    throw new InstarError('BadInput', `A ticket cannot contain this: ${formatSchemaError(checked.error)}.`)
  }
  const body = toCanonicalJson({
    network,
    addresses,
    ...omitUndefined({
      token,
      channel,
      invitation: invitation && { document: invitation.document, secret: invitation.secret }
    })
  })
  const text = prefix + toString(concat([body, checksumOf(body)]), 'base58btc')
  if (text.length > ticketCharactersMax)
    throw new InstarError('BadInput', 'The ticket would be too long to be read: name fewer addresses in it.')
  return text
}

/**
 * Reads a ticket.
 *
 * @throws InstarError BadTicket with a message that explains the problem
 */
export function parseTicket(text: string): Ticket {
  const trimmed = text.trim()
  if (!trimmed.startsWith(prefix)) {
    throw new InstarError(
      'BadTicket',
      `An invitation, ticket or connection string begins with "${prefix}": copy the whole line that the command printed.`
    )
  }
  if (trimmed.length > ticketCharactersMax)
    throw new InstarError(
      'BadTicket',
      'This text is too long for an invitation, ticket or connection string: copy only that line.'
    )
  const bytes = fromBase58(trimmed.slice(prefix.length))
  const body = bytes.subarray(0, -checksumBytes)
  if (bytes.byteLength <= checksumBytes || !equals(checksumOf(body), bytes.subarray(-checksumBytes))) {
    throw new InstarError(
      'BadTicket',
      'The invitation, ticket or connection string is damaged (its checksum is wrong): copy the whole line again.'
    )
  }
  const json = parseBoundedJson(body, { bytesMax: ticketCharactersMax, depthMax: 3, itemsMax: 64 })
  const parsed = ticketSchema.safeParse(json.verdict === 'accept' ? json.value : undefined)
  if (!parsed.success) {
    throw new InstarError(
      'BadTicket',
      `The invitation, ticket or connection string has an unknown format: ${formatSchemaError(parsed.error)}. If a newer release has printed it, update Instar.`
    )
  }
  return parsed.data
}

function checksumOf(body: Uint8Array): Uint8Array {
  return fromHex(sha256Hex(body)).subarray(0, checksumBytes)
}

function fromBase58(text: string): Uint8Array {
  try {
    return fromString(text, 'base58btc')
  } catch (thrown) {
    throw new InstarError(
      'BadTicket',
      'The invitation, ticket or connection string contains an invalid character: copy it again.',
      {
        cause: thrown
      }
    )
  }
}

function formatSchemaError(error: z.ZodError): string {
  return z.prettifyError(error).replace(/\s+/g, ' ').slice(0, 300)
}
