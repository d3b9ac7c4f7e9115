// Who may call, with real peers: members, clients with a token, and nobody else unless the operator says so.
import { cp, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { runCliCaptured } from '@instar/cli'
import { connect, type ConnectOptions } from '@instar/client'
import { encodeTicket, parseTicket } from '@instar/formats'
import type { LocalPeer } from '@instar/cli/testing'
import { expect, onTestFinished, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'
import { joinWith, untilAdmissionIs } from '../trust/admission.js'

const patiently = { timeout: 60_000 }
const refused = (words: string) => ({
  code: 'NotAdmitted',
  message: expect.stringContaining(words) as string,
  detail: { executed: 'no' }
})

async function start(module: string, ...names: string[]): Promise<[LocalPeer, LocalPeer]> {
  await createNetwork({ classes: [fixtureModule(module)] })
  const peers = await network.startPeers(names, { words: ['--allow-programs', '--http', '0'] })
  for (const peer of peers) await peer.until('serves', ({ served }) => served !== undefined)
  return peers as [LocalPeer, LocalPeer]
}

const run = (line: string, data = 'peer-1') =>
  runCliCaptured(line.split(' '), { cwd: network.directory, env: { INSTAR_DATA: data } })

async function sign(line: string): Promise<string> {
  const { code, out, err } = await run(`${line} --keys keys --yes`)
  expect(code, err).toBe(0)
  return out.trim()
}

/** Connects over libp2p. The returned function resolves with the answer or the error of a call. */
async function clientWith(options: ConnectOptions = {}) {
  const client = await connect({ ticket: await network.ticket(), timeouts: { callMs: 60_000 }, ...options })
  onTestFinished(() => client.close())
  return (peer: LocalPeer, method: string, ...args: unknown[]) =>
    client.call(peer.id, { method, args }).catch((thrown: unknown) => thrown)
}

/** Sends a request as a reverse proxy does, so that it does not count as local. */
async function fromOutside(peer: LocalPeer, line: string, secret?: string) {
  const [method = '', path = ''] = line.split(' ')
  const headers = { 'x-forwarded-for': '192.0.2.1', ...(secret !== undefined && { authorization: `Bearer ${secret}` }) }
  const answer = await fetch(peer.httpUrl + path, { method, headers })
  return { status: answer.status, body: await answer.json() }
}

const callFrom = (from: LocalPeer, to: LocalPeer, method: string, ...args: string[]) =>
  from.control.call({ peer: to.id, version: 1, class: 'GuestBook', method, args, timeoutMs: 60_000 }).then(
    ({ result }) => result,
    (thrown: unknown) => thrown
  )

test('a stranger reaches the routes of a program neither over HTTP nor over libp2p, unless the peer is public', async () => {
  const [peer] = await start('http/v1', 'one')
  const stranger = await clientWith()
  expect(await fromOutside(peer, 'POST /posts')).toMatchObject({ status: 401 })
  for (const method of ['show', 'add', '$contract', '$open'])
    expect(await stranger(peer, method, { id: '1' }), method).toMatchObject(refused('instar service token create'))
  const reader = await clientWith({ token: await sign('service token create reader --scope read') })
  expect(await reader(peer, 'add', {})).toMatchObject(refused('can only call queries'))
  expect(await reader(peer, 'show', { id: '../posts' })).toMatchObject(refused('mistaken'))
  expect(await reader(peer, 'show', { id: '1' })).toMatchObject({ posts: 0 })

  await peer.stop()
  await peer.start({ words: ['--public'] })
  expect(await fromOutside(peer, 'POST /posts')).toMatchObject({ status: 200 })
  expect(await (await clientWith())(peer, 'show', { id: '1' })).toMatchObject({ posts: 1 })
  await peer.stop()
  await peer.start({ words: ['--set', 'public=false'] })
  expect(await fromOutside(peer, 'POST /posts')).toMatchObject({ status: 401 })
  expect(await (await clientWith())(peer, 'show', { id: '1' })).toMatchObject(refused('Only members'))
})

test('one token works at every peer over HTTP and libp2p, until it expires or is revoked', async () => {
  const peers = await start('guest-book', 'one', 'two')
  const [one, two] = peers
  for (const [words, hint] of [
    ['--scope raed', 'read, write'],
    ['--method sing', 'choose from'],
    ['--class Book', 'GuestBook']
  ] as const)
    expect(await run(`service token create shop ${words} --keys keys --yes`)).toMatchObject({
      code: 2,
      out: '',
      err: expect.stringContaining(hint) as string
    })
  const ticket = await sign('service token create shop --method sign --ticket')
  const { token: secret } = parseTicket(ticket)
  const shop = await clientWith({ ticket })
  for (const peer of peers) {
    await expect.poll(() => shop(peer, 'sign'), patiently).toBe('token:shop')
    expect(await fromOutside(peer, 'POST /sign', secret)).toEqual({ status: 200, body: 'token:shop' })
    expect(await shop(peer, 'guests')).toMatchObject(refused('The token shop can only call sign.'))
    expect(await fromOutside(peer, 'GET /guests', secret)).toMatchObject({ status: 403 })
  }
  await writeFile(join(network.directory, 'shop.ticket'), ticket)
  expect((await run(`call sign --ticket shop.ticket --peer ${two.id}`, 'nowhere')).out).toContain('token:shop')
  expect(await run('call guests --ticket shop.ticket')).toMatchObject({ code: 4 })

  await sign('service token renew shop --expires 1s')
  await expect.poll(() => shop(two, 'guests'), patiently).toMatchObject(refused('expired at'))
  expect((await run('service token list')).out).toMatch(/shop +sign .* expired/)
  await sign('service token renew shop --expires 1h')
  await expect.poll(() => shop(two, 'sign'), patiently).toBe('token:shop')

  await sign('service token revoke shop')
  for (const peer of peers) {
    await expect.poll(() => shop(peer, 'guests'), patiently).toMatchObject(refused('revoked'))
    expect(await shop(peer, 'sign')).toMatchObject(refused('revoked'))
    expect(await fromOutside(peer, 'POST /sign', secret)).toMatchObject({ status: 401 })
  }
  expect(await callFrom(one, one, 'guests')).toEqual(['token:shop', 'token:shop'])

  // This ticket names both peers, but the second has another state.
  const addresses = peers.flatMap(peer => peer.addresses)
  await writeFile(join(network.directory, 'shop.ticket'), encodeTicket({ ...parseTicket(ticket), addresses }))
  await one.stop()
  expect(await run('call sign --ticket shop.ticket')).toMatchObject({
    code: 3,
    err: expect.stringContaining('The peer that --ticket names cannot be reached') as string
  })
})

test('a member can call as soon as it has started and until it is revoked, and queued calls wait for an admission', async () => {
  const [one] = await start('guest-book', 'one')
  const member = network.addPeer('member')
  await member.start()
  expect(await callFrom(member, one, 'sign')).toBe(member.id)
  await sign(`member revoke ${member.id}`)
  expect(await callFrom(member, one, 'sign')).toMatchObject(refused('it was revoked'))

  // A stranger gets no code from members, but may have it from elsewhere.
  await cp(join(one.dataDirectory, 'bundles'), join(network.directory, 'guest/bundles'), { recursive: true })
  const guest = await joinWith('guest', await network.ticket())
  await untilAdmissionIs(one, guest, false)
  expect(await callFrom(guest, one, 'sign')).toMatchObject(refused('no certificate'))
  await callFrom(guest, guest, 'signAt', one.id)
  await expect
    .poll(async () => (await run('service outbox --json --data guest')).out, patiently)
    .toContain('NotAdmitted')
  const client = await network.client()
  const isGuestMember = () => client.peers().find(({ peer }) => peer === guest.id)?.isMember
  await client.hello(guest.id)
  expect(isGuestMember()).toBe(false)
  await sign(`member admit ${guest.id}`)
  await expect.poll(isGuestMember, patiently).toBe(true)
  await expect.poll(() => callFrom(one, one, 'guests'), patiently).toEqual([member.id, guest.id])
})
