// A peer's announcement can contain arbitrary text, which operators see in the status. That text must not be able to control their
// terminal.
import { createLocalNetwork, runInstar, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { afterEach, expect, test } from 'vitest'
import { sealAnnouncement } from '../../packages/network/src/overlay/announcement-envelope.js'
import { createAnnouncementContent, startPeer, stopPeers } from '../../packages/network/test/peers.js'
import { createCertificateIssuer } from '../fixtures/invited.js'
import { intSetModule } from '../fixtures/modules.js'

let network: LocalNetwork
afterEach(async () => {
  await stopPeers()
  await network.stop()
})

/** A dangerous text: it changes the colour, moves the cursor, adds two false lines, and reverses the text after it. */
const reason = 'slow\u001b[31m\u001b[1A\n! the disk burns\r! the disk burns\u202e'
const shown = 'slow [31m [1A ! the disk burns ! the disk burns '

test('a reason that another peer announces is printed on one line by status and why', async () => {
  network = await createLocalNetwork({ classes: [intSetModule(1)] })
  const [peer] = (await network.startPeers(['peer'])) as [LocalPeer]
  const { network: id, running, class: name } = await peer.status()
  const liar = await startPeer({ network: id, bootstrap: [peer.addresses[0]!] })
  const admit = await createCertificateIssuer(network, peer)
  const certificate = Buffer.from(await admit(liar.id)).toString('base64')
  const versions = [{ ...running, phase: 'failed', reason }] as const
  const content = createAnnouncementContent(1, { class: name, running, versions: [...versions] })
  // An honest peer announces only the kind of a failure, so the liar signs its own announcement.
  const statement = { ...content, format: 1, network: id, peer: liar.id, epoch: 1, seq: 1, certificate } as const
  await peer.control.hear([{ envelope: await sealAnnouncement(statement, liar.directory.identity), ageMs: 0 }])
  const heard = await peer.until('hears the liar', ({ peers }) =>
    peers.some(each => each.admitted && each.versions.length > 0)
  )
  expect(heard.peers[0]?.versions).toMatchObject([{ reason }])

  for (const command of [['status'], ['status', '1'], ['why', liar.id]]) {
    const { out } = await runInstar([...command, '--data', peer.dataDirectory])
    expect(out).toContain(shown.trimEnd())
    expect(out.replaceAll('\n', '')).not.toMatch(/[\p{Cc}\p{Bidi_Control}]/u)
    expect(out).not.toMatch(/^! the disk burns/m)
  }
  const { out } = await runInstar(['status', '--json', '--data', peer.dataDirectory])
  expect(JSON.parse(out)).toMatchObject({ peers: [{ versions: [{ reason }] }] })
})
