import type { Announcement } from '@instar/formats'
import { createLocalNetwork, runInstar, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { sealAnnouncement } from '../../packages/network/src/overlay/announcement-envelope.js'
import { expectAccessible, openDashboard } from '../dashboard/browser.js'
import { createCertificateIssuer } from '../fixtures/invited.js'
import { intSetModule } from '../fixtures/modules.js'
import { needs } from '../fixtures/needs.js'

const count = 5000
const batch = 500

let network: LocalNetwork
let peer: LocalPeer
let admit: Awaited<ReturnType<typeof createCertificateIssuer>>
const others: string[] = []

beforeAll(async () => {
  network = await createLocalNetwork({ classes: [intSetModule(1)] })
  // A roll call would find the invented members absent.
  peer = (await network.startPeers(['one'], { timing: { lostAfterMs: 7_200_000 } }))[0]!
  admit = await createCertificateIssuer(network, peer)
  for (let known = 0; known < count; known += batch) await hearOfOthers(peer, batch)
})
afterAll(() => network.stop())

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
    others.push(statement.peer)
    return { envelope: await sealAnnouncement(statement, key), ageMs: 0 }
  })
  const verdicts = await peer.control.hear(await Promise.all(announced))
  expect(verdicts.filter(({ verdict }) => verdict !== 'accept')).toEqual([])
}

test(`the status of a peer that knows ${count} others is short, and its list of peers is complete`, async () => {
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
  const wanted = others.at(-1)!
  await page.getByRole('searchbox').fill(wanted)
  await page.locator('tr:only-child a').click()
  await page.locator('.facts').getByText(wanted).waitFor()
  expect(errors).toEqual([])
})
