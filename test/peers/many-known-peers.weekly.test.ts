import { request, type IncomingMessage } from 'node:http'
import { setTimeout as pause } from 'node:timers/promises'
import type { Announcement } from '@instar/formats'
import { createLocalNetwork, runInstar, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { readControlApiAccess } from '@instar/node/control'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { sealAnnouncement } from '../../packages/network/src/overlay/announcement-envelope.js'
import { createAnnouncementContent, startPeer, stopPeers, until } from '../../packages/network/test/peers.js'
import { expectAccessible, openDashboard } from '../dashboard/browser.js'
import { createCertificateIssuer } from '../fixtures/invited.js'
import { intSetModule } from '../fixtures/modules.js'
import { needs } from '../fixtures/needs.js'
import { measureCpuMs } from '../fixtures/processes.js'

const count = 5000
const batch = 500
/** The limit for the processor time of an idle peer, in percent of one core. */
const cpuPercentMax = 2

let network: LocalNetwork
let peer: LocalPeer
let admit: Awaited<ReturnType<typeof createCertificateIssuer>>
const others: Array<{ key: Parameters<typeof sealAnnouncement>[1]; statement: Announcement }> = []

beforeAll(async () => {
  network = await createLocalNetwork({ classes: [intSetModule(1)] })
  // A roll call would find the invented members absent.
  peer = (await network.startPeers(['one'], { timing: { lostAfterMs: 7_200_000 } }))[0]!
  admit = await createCertificateIssuer(network, peer)
  for (let known = 0; known < count; known += batch) await hearOfOthers(peer, batch)
}, 300_000)
afterAll(() => Promise.all([stopPeers(), network.stop()]))

async function hearOfOthers(peer: LocalPeer, length: number): Promise<void> {
  const { network, running, class: className } = await peer.status()
  const announced = Array.from({ length }, async () => {
    const key = await generateKeyPair('Ed25519')
    const statement: Announcement = {
      format: 1,
      network,
      peer: key.publicKey.toString(),
      epoch: 1,
      seq: 1,
      certificate: Buffer.from(await admit(key.publicKey.toString())).toString('base64'),
      class: className,
      groups: [],
      running,
      floor: 1,
      served: [1, 1],
      versions: [],
      newest: 1,
      instar: '0.0.0'
    }
    others.push({ key, statement })
    return { envelope: await sealAnnouncement(statement, key), ageMs: 0 }
  })
  const verdicts = await peer.control.hear(await Promise.all(announced))
  expect(verdicts.filter(({ verdict }) => verdict !== 'accept')).toEqual([])
}

/**
 * Measures the processor time of a process, in percent of one core. Returns the lowest of several measurements, because the process can
 * still be busy during the first ones.
 */
async function restingCpuPercent(pid: number): Promise<number> {
  let least = Infinity
  for (let span = 0; span < 12 && least >= cpuPercentMax; span++) {
    const [cpuMs, wallMs] = [await measureCpuMs(pid), performance.now()]
    await pause(5000)
    least = Math.min(least, (100 * ((await measureCpuMs(pid)) - cpuMs)) / (performance.now() - wallMs))
  }
  return least
}

async function openEvents(): Promise<IncomingMessage> {
  const { socketPath, authorization } = await readControlApiAccess(peer.dataDirectory)
  return new Promise((resolve, fail) => {
    request({ socketPath, path: '/v1/events', headers: { authorization } }, resolve).on('error', fail).end()
  })
}

test(`a peer that knows ${count} others uses less than ${cpuPercentMax} % of a core while idle, however fast its events are read`, async () => {
  // Open two more event readers. The terminal output of `instar peer start` already counts as one reader.
  const [fast, slow] = [await openEvents(), await openEvents()]
  fast.resume()
  const slowly = (async () => {
    for await (const _ of slow) await pause(50)
  })().catch(() => undefined)
  expect(await restingCpuPercent(peer.pid!)).toBeLessThan(cpuPercentMax)
  fast.destroy()
  slow.destroy()
  await slowly
})

test('its status is short, and its list of peers is complete', async () => {
  const ask = async (...words: string[]) => (await runInstar([...words, '--data', peer.dataDirectory])).out
  const [status, upgrade, list] = [
    await ask('status'),
    await ask('status', 'newest'),
    await ask('status', '--peers', '--json')
  ]
  expect(status).toContain(`peers    ${count} known\n`)
  expect(status).toContain(`and ${count - 10} more: instar status --peers\n`)
  expect(upgrade).toContain(`Version 1 is committed at all ${count + 1} peers.\n`)
  expect(upgrade.split('\n').length).toBeLessThan(60)
  expect(
    new Set(
      list
        .trimEnd()
        .split('\n')
        .map(line => (JSON.parse(line) as { peer: string }).peer)
    ).size
  ).toBe(count)
})

test('its dashboard counts all peers with few elements, and finds each peer', needs('chromium'), async () => {
  const { page, errors } = await openDashboard(peer)
  await page
    .locator('.waves')
    .getByRole('img', { name: `${count + 1} committed` })
    .waitFor()
  console.log(
    `The page was drawn ${Math.round(await page.evaluate<number>('performance.now()'))} ms after its request.`
  )
  expect(await page.locator('*').count()).toBeLessThan(500)
  await expectAccessible(page)
  await page.getByRole('link', { name: 'Peers' }).click()
  await page.getByRole('button', { name: 'Next' }).click()
  await page.getByText(`51–100 of ${count + 1}`).waitFor()
  const wanted = others.at(-1)!.statement.peer
  await page.getByRole('searchbox').fill(wanted)
  await page.locator('tr:only-child a').click()
  await page.locator('.facts').getByText(wanted).waitFor()
  expect(errors).toEqual([])
})

test(`it also uses less than ${cpuPercentMax} % while six neighbours compare their rosters with it`, async () => {
  const init = { network: (await peer.status()).network, bootstrap: peer.addresses, sameMachine: true }
  const neighbours = await Promise.all(Array.from({ length: 6 }, () => startPeer(init)))
  await until(
    () => neighbours.every(each => each.announcements.listSubscribers().includes(peer.id)),
    'gossip flows',
    60_000
  )
  for (const each of neighbours) {
    await each.admission.receiveCertificate(await admit(each.id))
    each.announcements.announce(createAnnouncementContent(1))
  }
  await peer.until('admits its neighbours', ({ peerCounts }) => peerCounts.admitted === count + 6)
  expect(await restingCpuPercent(peer.pid!)).toBeLessThan(cpuPercentMax)
}, 180_000)
