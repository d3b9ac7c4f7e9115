// Real peers of an ordinary user run an image.

import { expect, test } from 'vitest'
import { AuthorWorkspace } from '../fixtures/releases.js'
import { inspectionScript, options, sh, startServingPeer, untilRunsVersion, writeShellImage } from './shell-image.js'

const patience = { timeout: 60_000 }

test('an image upgrades and rolls back at two peers, with its writes outside the volumes', options, async () => {
  const author = await AuthorWorkspace.with({})
  for (const name of ['one', 'two']) await writeShellImage(author, name)
  await author.succeed('network create --no-passphrase --program one.tar')
  const peers = [author.network.addPeer('first'), author.network.addPeer('second')] as const
  for (const peer of peers) {
    await startServingPeer(peer, '--allow-programs')
    await sh(peer, 'rm /srv/sample; echo root > /srv/note; echo volume > /data/note')
  }
  const [first] = peers
  expect(await sh(first, 'id -u; readlink /proc/1/cwd; ls /usr; echo $REMOTE_ADDR')).toMatch(
    /^0\n\/srv\n.*No such file.*\n.*172\.29\.254\.129/
  )
  expect(await sh(first, 'wget -qO- --post-data=pwd main:28123/cgi-bin/sh')).toBe('/www/cgi-bin')
  await expect(fetch('http://127.0.0.1:28123')).rejects.toThrow()

  await author.succeed('release two.tar --yes --stable 1h --probation 1h --schedule eager --no-wait')
  for (const peer of peers) {
    await untilRunsVersion(peer, 2)
    expect(await sh(peer, `${inspectionScript}; cat /data/stops`)).toBe('two\nsample\nvolume\none')
    await sh(peer, 'echo trial | tee /srv/note > /data/note')
  }
  await expect.poll(async () => (await first.status()).warnings?.join(), patience).toContain('such as "/srv/note"')
  for (const peer of peers) await peer.control.rollBack(2)
  for (const peer of peers) {
    await untilRunsVersion(peer, 1)
    expect(await sh(peer, inspectionScript)).toBe('one\nnote\nroot\nvolume')
  }
})
