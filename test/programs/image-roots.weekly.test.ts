// Images on unusual machines, and after faults.

import { mkdirSync, readFileSync, symlinkSync, readdirSync } from 'node:fs'
import { listDescendantPids, readProc } from '@instar/sandbox'
import type { LocalPeer } from '@instar/cli/testing'
import { expect, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { asOrdinaryUser, giveToOrdinaryUser, startAsOrdinaryUser } from '../fixtures/ordinary-user.js'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'
import type { Layer } from '../fixtures/images.js'
import { inspectionScript, options, sh, startServingPeer, untilRunsVersion, writeShellImage } from './shell-image.js'

const patience = { timeout: 60_000 }
const asRoot = { ...options, ...needs('root', 'bubblewrap', 'busybox', 'crun', 'pasta') }

async function authorOfImage(): Promise<[AuthorWorkspace, LocalPeer]> {
  const author = await AuthorWorkspace.with({})
  await writeShellImage(author, 'one')
  await author.succeed('network create --no-passphrase --program one.tar')
  return [author, author.network.addPeer('one')]
}

test('a peer runs and upgrades an image as root', asRoot, async () => {
  const [author, peer] = await authorOfImage()
  await writeShellImage(author, 'two')
  await peer.start({ words: ['--http', '0'] })
  await peer.until('serves', ({ served }) => served !== undefined)
  await sh(peer, 'rm /srv/sample; echo volume > /data/note; chown app /data/note')
  await author.succeed(`release two.tar ${quickReleaseOptions}`)
  expect(await sh(peer, `${inspectionScript}; stat -c %U /data/note`)).toBe('two\nsample\nvolume\napp')
})

test.each([
  ['under the unit of 0.3.0', [...asOrdinaryUser, '--no-new-privs'], 'run `sudo instar peer start --install`'],
  [
    'without subordinate ids',
    asOrdinaryUser.map(word => word.replace(/.*subordinate-ids.txt/, '/dev/null')),
    'run `sudo usermod --add-subuids 100000-165535 --add-subgids 100000-165535 nobody`'
  ]
])('%s, the status names the command that helps', asRoot, async (_, enter, advice) => {
  const [author, peer] = await authorOfImage()
  giveToOrdinaryUser(author.path('.'))
  await peer.start({ enter, env: { HOME: author.path('.') }, words: ['--listen', '/ip4/127.0.0.1/tcp/0'] })
  await expect.poll(async () => (await peer.status()).problems.join(), patience).toContain(advice)
})

test('without pasta, a peer keeps its program running, and takes the image once pasta is there', asRoot, async () => {
  const author = await AuthorWorkspace.with({ 'plain/readme': '' })
  await writeShellImage(author, 'one')
  mkdirSync(author.path('path'))
  const install = (tool: string): void => symlinkSync(`/usr/bin/${tool}`, author.path(`path/${tool}`))
  install('bwrap')
  await author.succeed(
    'network create --no-passphrase --program plain --endpoint none -- {node} -e setInterval(Date,1e6)'
  )
  const peer = author.network.addPeer('one')
  await peer.start({ env: { PATH: author.path('path') }, words: ['--http', '0'] })
  await peer.until('serves', ({ served }) => served !== undefined)
  const before = listDescendantPids(peer.pid!).filter(pid => commandOf(pid).includes('setInterval'))
  await author.succeed(`release one.tar ${quickReleaseOptions} --endpoint port:http:80 --no-wait`)
  await expect.poll(async () => (await peer.status()).problems.join(), patience).toContain('install the package passt')
  expect(readFileSync(author.path('peer-1/log'), 'utf8')).not.toContain('"phase":"preparing"')
  expect(listDescendantPids(peer.pid!)).toEqual(expect.arrayContaining(before))
  install('pasta')
  await untilRunsVersion(peer, 2)
})

test('a failed migration and a kill leave the root as it was, and lost helpers come back', options, async () => {
  const [author, peer] = await authorOfImage()
  const change = 'echo changed > /srv/note; rm /srv/sample; [ -z "$INSTAR_REHEARSAL" ] || exit 0'
  await startServingPeer(peer)
  const migration = `${change}; echo migrating; sleep 3; exit 1`
  await sh(peer, `echo old > /srv/note; echo '${migration}' > /data/migrate`)
  await author.succeed('release one.tar --yes --no-wait --on-upgrade sh\t/data/migrate')
  await expect.poll(() => readFileSync(author.path('peer-1/log'), 'utf8'), patience).toContain('"msg":"migrating"')
  await peer.kill()
  await startServingPeer(peer)
  await peer.until(
    'has given up',
    ({ versions }) => versions[0]?.phase === 'rolledBack' || versions[0]?.phase === 'failed'
  )
  const expected = 'one\nnote\nsample\nold'
  expect(await sh(peer, inspectionScript)).toBe(expected)

  for (const helper of [/^[^\0]*\0--foreground.*--config-net/, /^[^\0]*node\0-e\0.*overlay/s]) {
    const find = () => listDescendantPids(peer.pid!).find(pid => helper.test(commandOf(pid)))
    const killed = find()!
    process.kill(killed, 'SIGKILL')
    await expect.poll(() => find() ?? killed, patience).not.toBe(killed)
    await expect.poll(() => sh(peer, inspectionScript), patience).toBe(expected)
  }
})

function commandOf(pid: number): string {
  return readProc(`${pid}/cmdline`)
}

test('the writes to an unchanged image follow its state through a rollback, a kill and a backup', options, async () => {
  const author = await AuthorWorkspace.with({})
  await writeShellImage(
    author,
    'one',
    { 'srv/': { uid: 1000 }, 'steps/copy-note': '#!/bin/sh\ncat note >> "$INSTAR_DATA/note"' },
    { User: 'app' }
  )
  await author.succeed('network create --no-passphrase --program one.tar')
  const peer = author.network.addPeer('first')
  await startServingPeer(peer)
  expect(await sh(peer, 'rm /srv/sample; echo old > /srv/note; id -un')).toBe('app')
  await author.succeedAsOrdinaryUser('peer backup backup.tar.gz')

  await author.succeed('release one.tar --yes --stable 1h --no-wait --migrations /steps --had none')
  await untilRunsVersion(peer, 2)
  expect(await sh(peer, `${inspectionScript}; echo trial > /srv/note`)).toBe('one\nnote\nold\nold')
  await peer.kill()
  await startServingPeer(peer)
  await peer.control.rollBack(2)
  await untilRunsVersion(peer, 1)
  expect(await sh(peer, `${inspectionScript}; echo later > /srv/sample`)).toBe('one\nnote\nold')

  await peer.stop()
  await author.succeedAsOrdinaryUser('peer restore backup.tar.gz --yes')
  await startServingPeer(peer)
  expect(await sh(peer, inspectionScript)).toBe('one\nnote\nold')
})

test('a script that leaves root runs as its user, and links in an image lead nowhere outside', options, async () => {
  const author = await AuthorWorkspace.with({})
  const outside = author.path('outside')
  mkdirSync(outside)
  const files: Layer = {
    entry: '#!/bin/sh -e\nchown app /data /srv\nexec su app -c "$1"',
    'etc/hosts': { type: 'symlink', linkname: `${outside}/hosts` },
    'etc/resolv.conf': { type: 'symlink', linkname: `../../../../../..${outside}/resolver/file` }
  }
  await writeShellImage(author, 'one', files, { Entrypoint: ['/entry'] })
  await author.succeed('network create --no-passphrase --program one.tar')
  const peer = author.network.addPeer('first')
  await startAsOrdinaryUser(peer, { words: ['--set', 'sandbox=false'] })
  await expect
    .poll(() => author.succeed('status'), patience)
    .toMatch(/runs\s+an\s+image,\s+but\s+this\s+peer\s+has\s+no\s+sandbox/)
  await peer.stop()

  await startServingPeer(peer, '--set', 'sandbox=')
  expect(await sh(peer, 'id -un; grep -c main /etc/hosts')).toBe('app\n1')
  expect(readdirSync(outside)).toEqual([])
})
