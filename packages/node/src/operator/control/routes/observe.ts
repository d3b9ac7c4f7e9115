import { satisfiesInstarRequirement } from '@instar/formats'
import * as z from 'zod'
import { defineControlRoute, type ControlRoute } from '../route.js'
import { contractQuerySchema } from '../../schema/requests.js'

const version = z.coerce.number().int().min(1)

/** The routes that only read the state of the peer. */
export const readOnlyRoutes: readonly ControlRoute[] = [
  defineControlRoute({
    method: 'GET',
    path: '/v1/status',
    name: 'status',
    summary: 'The status of this peer, with a summary of the other peers.',
    answer: 'PeerStatus',
    handle: control => control.status()
  }),
  defineControlRoute({
    method: 'GET',
    path: '/v1/peers',
    name: 'peers',
    summary: 'All other known peers, page by page.',
    query: z.object({
      after: z
        .string()
        .min(1)
        .optional()
        .describe('The value of `next` from the previous page. Absent: the first page.'),
      limit: z.coerce.number().int().min(1).max(500).default(100)
    }),
    answer: 'PeerPage',
    handle: (control, { query }) => control.peers(query)
  }),
  defineControlRoute({
    method: 'GET',
    path: '/v1/overview',
    name: 'overview',
    summary: 'The state of the network in one sentence, and all releases.',
    answer: 'Overview',
    handle: control => control.overview()
  }),
  defineControlRoute({
    method: 'GET',
    path: '/v1/roll-out',
    name: 'rollOut',
    summary:
      'A release, its progress in each wave and at the members, and the actions that operators and authors can take now.',
    query: z.object({
      version: version.optional().describe('Absent: the newest version.'),
      limit: z.coerce
        .number()
        .int()
        .min(1)
        .default(100)
        .describe('How many members to list. This peer is listed in any case.')
    }),
    answer: 'RollOut',
    // An `instar` command older than 0.5.0 sends no limit, and computes its totals from the listed members. So return the complete list to it.
    handle: (control, { query, release }) =>
      control.rollOut(query.version, satisfiesInstarRequirement('>=0.5.0', release) ? query.limit : Infinity)
  }),
  defineControlRoute({
    method: 'GET',
    path: '/v1/history',
    name: 'history',
    summary:
      'The history of a roll-out, as this peer has recorded it. The peer keeps up to 20 releases, and fewer in a large network.',
    query: z.object({ version, peers: z.string().optional().describe('Peer ids, separated by commas.') }),
    answer: 'History',
    handle: (control, { query }) => control.history(query.version, query.peers?.split(',').filter(Boolean) ?? [])
  }),
  defineControlRoute({
    method: 'GET',
    path: '/v1/why',
    name: 'why',
    summary:
      'Why a peer does not upgrade: each failing check (closed gate), its rule, and the peers that it waits for.',
    query: z.object({
      peer: z.string().min(1).optional().describe('A peer id; absent: this peer.'),
      limit: z.coerce.number().int().min(1).max(100_000).default(20).describe('How many peers to list for each gate.')
    }),
    answer: 'Why',
    handle: (control, { query }) => control.why(query.peer, query.limit)
  }),
  defineControlRoute({
    method: 'GET',
    path: '/v1/contract',
    name: 'contract',
    summary: 'The contract of a version at a peer: its methods, and which of them the peer disallows and why.',
    query: contractQuerySchema,
    answer: 'Contract',
    handle: (control, { query, signal }) => control.contract(query, signal)
  }),
  defineControlRoute({
    method: 'GET',
    path: '/v1/names',
    name: 'names',
    summary:
      'The name to show for each known peer, by its id. If a name is ambiguous, or the peer is not a member, the end of the id is appended.',
    answer: 'Names',
    handle: control => encodeNames(control.names())
  }),
  defineControlRoute({
    method: 'GET',
    path: '/v1/ticket',
    name: 'ticket',
    summary: 'A public ticket with the id of the network and addresses of its peers.',
    answer: 'Ticket',
    handle: control => ({ ticket: control.ticket() })
  }),
  defineControlRoute({
    method: 'GET',
    path: '/v1/log',
    name: 'log',
    summary: "The last lines of the peer's log, oldest first.",
    query: z.object({
      lines: z.coerce.number().int().min(1).max(10_000).default(100),
      after: z
        .string()
        .regex(/^\d+\.\d+$/)
        .optional()
        .describe('The `next` of an earlier response.'),
      since: z.iso.datetime().optional(),
      process: z.string().optional()
    }),
    answer: 'Log',
    handle: (control, { query }) => control.log(query)
  })
]

const encodedNames = new WeakMap<object, Buffer>()

/** Caches the JSON encoding of each list of peer names, because 10,000 names take 600 kB. */
function encodeNames(names: Record<string, string>): Buffer {
  const encoded = encodedNames.get(names) ?? Buffer.from(JSON.stringify({ names }))
  encodedNames.set(names, encoded)
  return encoded
}
