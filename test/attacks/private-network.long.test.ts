import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { connect } from '@instar/client'
import { LocalPeer } from '@instar/cli/testing'
import { peerIdFromString } from '@libp2p/peer-id'
import { expect, onTestFinished, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'
import { startProbingStranger } from './curious-stranger.js'

const marker = 'zebra4711'
const patiently = { timeout: 60_000 }

const server = `(await import('node:http')).createServer((_, response) => response.end('1')).listen(process.argv[2], '127.0.0.1')`
const files = {
  'one/main.mjs': server,
  // The marker is no part of the code, which every member gets. Only one member has it, in the path of its data.
  'two/main.mjs': `
    const [, customer] = /customer-(\\w+)/.exec(process.argv[3]) ?? []
    if (customer !== undefined) {
      console.error('opening the shop\\nno login for ' + customer.toUpperCase())
      process.exit(1)
    }
    ${server}`
}

/** Returns the options with which a peer records all that it receives, beside its data directory. */
const tapped = (peer: LocalPeer, ...words: string[]) => ({
  words: ['--http', '0', '--allow-programs', ...words],
  env: {
    NODE_OPTIONS: `--import ${join(import.meta.dirname, '../fixtures/wiretap.mjs')}`,
    WIRETAP: `${peer.dataDirectory}.tap`
  }
})

const receivedBy = (peer: LocalPeer) => readFile(`${peer.dataDirectory}.tap`, 'latin1')

/** Returns all that a peer has received, stored or printed. */
async function knownTo(peer: LocalPeer): Promise<string> {
  const entries = await readdir(peer.dataDirectory, { recursive: true, withFileTypes: true })
  const paths = entries.filter(each => each.isFile()).map(each => join(each.parentPath, each.name))
  // The peer may have removed a file meanwhile.
  const stored = await Promise.all(paths.map(path => readFile(path, 'latin1').catch(() => '')))
  return [await receivedBy(peer), ...stored, ...peer.output].join('\n')
}

/** Returns the forms in which a peer's id travels: its end as text, its key, and inside a certificate in base64. */
function tracesOf({ id }: LocalPeer): string[] {
  const key = Buffer.from(peerIdFromString(id).toMultihash().bytes).subarray(-32).toString('latin1')
  const inBase64 = [20, 21, 22].map(from => Buffer.from(id.slice(from, from + 24)).toString('base64'))
  return [id.slice(-6), key, ...inBase64]
}

const found = (text: string, traces: readonly string[]) => traces.filter(each => text.includes(each))

test("in a private network, a member's name and output reach the support member, and neither another member nor a stranger", async () => {
  const author = await AuthorWorkspace.with(files)
  const { network } = author
  await author.succeed(
    'network create --no-passphrase --private --class none --program one -- {node} main.mjs {port} {data}'
  )
  const vendor = network.addPeer('vendor')
  await vendor.start({ ...tapped(vendor), words: [] })
  const invitation = (await author.succeed('ticket --keys keys')).trim()
  const join = async (folder: string, ticket: string, ...words: string[]) => {
    const peer = new LocalPeer(folder, author.path(folder), async () => ticket)
    network.peers.push(peer)
    await peer.start(tapped(peer, ...words))
    return peer
  }
  // Each peer's name is that of its folder.
  const [shop, other, stranger] = await Promise.all([
    join(`customer-${marker}`, invitation, '--set', 'shareOutput=true'),
    join('other', invitation),
    join('stranger', await network.ticket())
  ])
  for (const peer of [vendor, shop, other])
    await peer.until('knows the others', ({ joined, peerCounts }) => joined && peerCounts.admitted === 2)
  await vendor.until('knows the names', ({ peers }) => peers.every(each => each.name !== undefined))
  const publicTicket = await network.ticket()
  const curious = await startProbingStranger(publicTicket)

  // A release from CI fails at one member.
  const release = await author.run(`release two ${quickReleaseOptions} --schedule eager --ticket ${publicTicket}`)
  const cause = `no login for ${marker.toUpperCase()}`
  const lastLines = `  opening the shop\n  ${cause}`
  expect(release.err).toMatch(new RegExp(`failed at peer customer-${marker}: .*${cause}`))
  expect(release.out).toContain(lastLines)
  await vendor.until('hears of the failure', ({ peerCounts }) => peerCounts.failing === 1)
  for (const command of ['status', `why customer-${marker}`]) expect(await author.succeed(command)).toContain(lastLines)

  await other.until('hears of the failure', ({ peerCounts }) => peerCounts.failing === 1)
  expect(await author.succeed(`why ${shop.id} --data other`)).toContain('Only support members may read')
  await author.succeed('status --check --data other')
  await author.fail(1, `status --check --data customer-${marker}`)
  await author.succeed(`revert --on current ${quickReleaseOptions}`)
  await other.until('runs the revert', ({ floor }) => floor === 3)
  await author.succeed('status --check --data other')

  const secrets = [`customer-${marker}`, marker.toUpperCase()]
  expect(found(await receivedBy(vendor), secrets)).toEqual(secrets)
  // The other member gets the failure by gossip, so the search sees through encryption and compression.
  expect(await receivedBy(other)).toContain('its program ended before it was ready')
  expect(found(await knownTo(other), [marker, marker.toUpperCase(), 'peer-1'])).toEqual([])
  const ofMembers = [marker, marker.toUpperCase(), ...tracesOf(shop), ...tracesOf(other)]
  expect(found(await receivedBy(vendor), ofMembers).length).toBeGreaterThan(6)
  expect(await receivedBy(stranger)).toContain('"_type":"root"')
  expect(found(await knownTo(stranger), ofMembers)).toEqual([])
  expect(found(await curious.learnt(), ofMembers)).toEqual([])
  expect(curious.callers()).toEqual([vendor.id])
  expect(publicTicket).toBe(await network.ticket())
  expect(await stranger.status()).toMatchObject({ peers: [], problems: [expect.stringContaining('is private')] })

  // A stranger can still be admitted by its id, and a mark can be given and taken.
  await author.succeed(`member admit ${stranger.id}`)
  await stranger.until('serves', ({ served }) => served !== undefined)
  expect(await fetchJson(stranger, '/')).toBe(1)
  const namesAt = async (peer: LocalPeer) => Object.values(await peer.control.names()).join()
  await author.succeed(`member admit ${other.id} --support --yes`)
  await expect.poll(() => namesAt(other), patiently).toContain(marker)
  await author.succeed(`member revoke ${other.id} --support --yes`)
  await expect.poll(() => namesAt(other), patiently).not.toContain(marker)
  expect((await other.status()).admission.admitted).toBe(true)

  await author.succeed(`member revoke ${stranger.id} --yes`)
  await stranger.control.catchUp()
  await stranger.until('says that it is shut out', ({ problems }) => problems.some(each => each.includes('is private')))
})

test('members of a private network call each other only if a release declares it, and a token works at all', async () => {
  const author = await AuthorWorkspace.with({})
  const [first, second] = await author.start(`--private --class ${fixtureModule('relay')}`, 2)
  await second!.until('serves', ({ served }) => served !== undefined)
  const call = (peer: LocalPeer, method: string, ...args: string[]) =>
    first.control.call({ peer: peer.id, method, args, timeoutMs: 30_000 })
  await expect(call(second!, 'recall')).rejects.toThrow('no release declares that Relay calls Relay')
  await expect(call(first, 'ask', second!.id)).rejects.toThrow('no release declares')

  // The ticket names only the first peer.
  const client = await author.network.client()
  await expect.poll(() => client.peers().length, patiently).toBe(2)
  await client.call(second!.id, { method: 'remember', args: ['a note'] })
  const anonymous = await connect({ ticket: await author.network.ticket() })
  onTestFinished(() => anonymous.close())
  await expect(anonymous.call(first.id, { method: 'recall', args: [] })).rejects.toThrow('clients with a token')
  expect(anonymous.peers().map(each => each.peer)).toEqual([first.id])

  await author.succeed(`release ${fixtureModule('relay-with-calls')} ${quickReleaseOptions} --schedule eager`)
  expect((await call(first, 'ask', second!.id)).result).toBe('a note')
})
