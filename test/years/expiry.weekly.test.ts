import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { counter } from '../fixtures/counter.js'
import { fetchMetrics } from '../fixtures/metrics.js'
import { needs } from '../fixtures/needs.js'
import { joinWith, untilAdmissionIs } from '../trust/admission.js'
import { FakeDateNetwork } from './calendar.js'

const options = { ...needs('faketime'), timeout: 300_000 }

test(
  'invited peers stay members until they are revoked, and an expired ticket admits no peer with a backdated clock',
  options,
  async () => {
    const calendar = await FakeDateNetwork.create()
    const { first, network } = calendar
    const ticket = await calendar.sign('invite')
    const [second, third] = [await calendar.join('second', ticket), await calendar.join('third', ticket)]
    await calendar.goTo(100)
    for (const peer of network.peers)
      await peer.until(
        'counts the others',
        ({ peerCounts, problems }) => peerCounts.admitted === 2 && problems.length === 0
      )

    // This peer has the real clock, which shows day 0.
    const late = await joinWith('late', ticket)
    const { peers, expiries } = await untilAdmissionIs(first, late, false)
    expect(peers.find(each => each.peer === late.id)?.notAdmitted).toBe('its invitation has expired')
    expect(expiries.filter(each => each.kind === 'member')).toEqual([])
    await late.stop()

    // The first peer is the witness of the others, and the only one with a count above 0.
    const client = await network.client()
    await client.object(counter, first.id, { version: 1 }).increment()
    const members = () => new Set(client.peers().flatMap(each => (each.isMember && each.connected ? each.peer : [])))
    await vi.waitFor(() => expect(members().size).toBe(3), 60_000)
    await calendar.propose('member', 'revoke', first.id)
    await untilAdmissionIs(second, first, false)
    await untilAdmissionIs(second, third, true)
    await vi.waitFor(() => expect(members()).toEqual(new Set([second.id, third.id])), 60_000)
    for (let i = 0; i < 6; i++) expect(await client.any(counter, { version: 1 }).value()).toBe(0)
  }
)

test(
  'a lapsed member stays listed and does not upgrade, and one command renews everything, even years too late',
  options,
  async () => {
    const calendar = await FakeDateNetwork.create()
    const { first, clock } = calendar
    const guest = await calendar.join('guest', await calendar.sign('invite', '--member-for', '400d'))
    await calendar.propose('service', 'token', 'create', 'visitor', '--expires', '20d')
    const dueOn = async (day: number) => {
      await clock.setDays(day)
      return (await first.status()).expiries.flatMap(each => (each.isDue ? each.name : [])).sort()
    }
    expect(await dueOn(9)).toEqual([])
    expect(await dueOn(11)).toEqual(['visitor'])
    expect(await dueOn(368)).toEqual(['visitor'])
    expect(await dueOn(370)).toEqual([guest.id, 'visitor'])

    await calendar.goTo(398)
    await calendar.release('at:3d')
    await guest.until('is ready', ({ versions }) => versions.some(each => each.phase === 'waiting'))
    await calendar.goTo(402)
    await first.until('commits', ({ floor }) => floor === 2)
    await guest.until('waits', ({ versions }) => versions.some(each => each.reason?.includes('membership has lapsed')))

    await calendar.goTo(450, [first])
    expect((await calendar.run(first, 'status', '--check')).out).toMatch(/the membership of guest\S* expired/)
    expect(await dueOn(701)).toEqual([guest.id, 'admission', 'client', 'halt', 'visitor'])
    expect(await fetchMetrics(first)).toContain('instar_expiries_due 5')

    await calendar.goTo(2000)
    const backup = join(calendar.network.directory, 'guest.tar.gz')
    expect((await calendar.run(guest, 'peer', 'backup', backup)).code).toBe(0)
    await calendar.propose('network', 'renew')
    await guest.until('commits', ({ floor }) => floor === 2)
    // A restore does not undo the renewal.
    await guest.stop()
    expect((await calendar.run(guest, 'peer', 'restore', backup, '--yes')).code).toBe(0)
    await first.stop()
    await calendar.start(guest)
    expect((await guest.status()).admission.admitted).toBe(true)
    await calendar.start(first)
    await untilAdmissionIs(first, guest, true)
    expect(await dueOn(2365)).toEqual(['client', 'visitor'])
    expect(await dueOn(2370)).toContain(guest.id)
  }
)

test(
  'a release whose fixed start has passed is signed with a warning, and published only with --late',
  options,
  async () => {
    const calendar = await FakeDateNetwork.create()
    const { first } = calendar
    const { words, out } = await calendar.patch('at:1d')
    expect(await calendar.run(first, 'upgrade', 'build', ...words)).toMatchObject({ code: 0 })
    await calendar.clock.setDays(10)
    const proposal = join(out, 'proposal.json')
    expect(await calendar.sign('proposal', 'sign', proposal, '--yes')).toContain(
      'Warning: the schedule was to begin at'
    )
    expect(await calendar.run(first, 'proposal', 'publish', proposal)).toMatchObject({ code: 4 })
    await calendar.sign('proposal', 'publish', proposal, '--late')
    await first.until('commits', ({ floor }) => floor === 2)
  }
)
