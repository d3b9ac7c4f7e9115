// What strangers and ordinary members learn from a peer. The peers have no service, so these tests start no process.

import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { peerIdFromString } from '@libp2p/peer-id'
import { expect, test } from 'vitest'
import { type InProcessPeer, startInProcessPeer } from '../fixtures/in-process-peer.js'
import { AuthorWorkspace } from '../fixtures/releases.js'
import { startProbingStranger } from './curious-stranger.js'

const patiently = { timeout: 120_000, interval: 200 }
const secrets = { name: 'shop-zebra', word: '--zebra-option', reason: 'zebra-reason' }

/** Starts the first peer of a program's network, and a member with a secret name. */
async function startNetwork(...options: string[]) {
  const author = await AuthorWorkspace.with({ 'app/main.mjs': '' })
  const program = `--program app -- {node} main.mjs ${secrets.word}`
  await author.succeed(['network create --no-passphrase --class none', ...options, program].join(' '))
  const first = await startInProcessPeer(author, 'peer-1')
  const invitation = (await author.succeed('invite --class none')).trim()
  const member = await startInProcessPeer(author, secrets.name, { ticket: invitation })
  await first.until('knows the member', ({ peerCounts }) => peerCounts.admitted === 1)
  return { author, first, member, invitation, ticket: await first.control.ticket() }
}

/** Returns the forms in which a peer's id travels: as text, and as its key. */
const tracesOf = ({ id }: InProcessPeer): string[] => [
  id,
  Buffer.from(peerIdFromString(id).toMultihash().bytes).subarray(-32).toString('latin1')
]

const findIn = (text: string, traces: readonly string[]) => traces.filter(each => text.includes(each))
const namesAt = async ({ control }: InProcessPeer) => Object.values(await control.names()).join()

test('a stranger gets the members of an open network, but no command line and no code', async () => {
  const { author, first, member, ticket } = await startNetwork()
  const learnt = await (await startProbingStranger(ticket)).learnt()
  // This also proves that the search finds a member, and that the stranger's requests are valid.
  expect(findIn(learnt, [member.id, secrets.name, secrets.word])).toEqual([member.id, secrets.name])

  const guest = await startInProcessPeer(author, 'guest', { ticket, className: 'none' })
  const descriptorsOf = async ({ control }: InProcessPeer) =>
    Buffer.concat((await control.trustDocuments()).descriptors).toString()
  await guest.until('knows the members', ({ peerCounts }) => peerCounts.admitted === 2)
  await guest.control.catchUp()
  expect(await descriptorsOf(guest)).toBe('')
  const [bundle = ''] = readdirSync(join(first.dataDirectory, 'bundles')).filter(each => /^\w{64}$/.test(each))
  expect(await guest.control.copies(bundle)).toEqual([])

  await author.succeed(`member admit ${guest.id} --class none`)
  await expect.poll(() => descriptorsOf(guest), patiently).toContain(secrets.word)
  await expect.poll(() => guest.control.copies(bundle), patiently).not.toEqual([])
})

test('a stranger learns nothing about the members of a private network, and only support members learn names', async () => {
  const { author, first, member, invitation, ticket } = await startNetwork('--private')
  const other = await startInProcessPeer(author, 'other', { ticket: invitation })
  await other.until('knows the members', ({ peerCounts }) => peerCounts.admitted === 2)
  await expect.poll(() => namesAt(first), patiently).toContain(secrets.name)
  const stranger = await startProbingStranger(ticket)
  await author.succeed(`halt 1 --reason ${secrets.reason} --yes`)

  const learnt = await stranger.learnt()
  expect(learnt).toContain('"_type":"root"')
  expect(findIn(learnt, [...Object.values(secrets), 'peer-1', ...[member, other].flatMap(tracesOf)])).toEqual([])
  expect(stranger.callers()).toEqual([first.id])

  expect(await namesAt(other)).not.toContain(secrets.name)
  await author.succeed(`member admit ${other.id} --support --yes`)
  await expect.poll(() => namesAt(other), patiently).toContain(secrets.name)
})
