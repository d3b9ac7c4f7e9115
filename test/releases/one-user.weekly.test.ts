// An image that Instar 0.3.0 has built runs as one user. Such a release can outlast any number of updates of Instar.

import { execFileSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'
import { sh, startServingPeer, untilRunsVersion, writeShellImage } from '../programs/shell-image.js'
import { options } from '../programs/stacks.js'
import { createHome } from './home.js'
import { install } from './last-release.js'
import { findOrPackRelease } from './released-builds.js'

test('the first container sets the owners after its snapshot, and a return to 0.3.0 undoes that', options, async () => {
  const old = await install(await findOrPackRelease('0.3.0', await createHome()), await createHome())
  const author = await AuthorWorkspace.with({})
  const entry = '#!/bin/sh\n[ "$(id -u)" != 0 ] || exec gosu app "$0"\nchmod 700 /data; exec /start'
  await writeShellImage(author, 'one', { entry, 'bin/gosu': '#!/bin/sh\nexec su "$1" -c "$2"' }, { Cmd: ['/entry'] })
  const create = `network create --no-passphrase --keys ${author.path('keys')} --program ${author.path('one.tar')}`
  await old.run(author.path('peer-1'), ...create.split(' '))
  const peer = author.network.addPeer('first')
  await startServingPeer(peer)
  /** Appends a word as the server's user. Returns all words, and the owners that the machine sees. */
  const write = async (word: string) => {
    const words = await sh(peer, `echo ${word} >> /data/note; echo $(id -un; cat /data/note)`)
    return `${words} ${execFileSync('stat', ['--printf=%u,', '.', 'note'], { cwd: author.path('peer-1/state/data') }).toString()}`
  }
  expect(await write('a')).toBe('app a 65534,65534,')
  await author.succeed('release one.tar --yes --stable 1h --no-wait')
  await untilRunsVersion(peer, 2)
  expect(await write('b')).toBe('app a b 200999,200999,')
  await peer.control.rollBack(2)
  await untilRunsVersion(peer, 1)
  expect(await write('c')).toBe('app a c 65534,65534,')
  await author.succeed(`release one.tar ${quickReleaseOptions} --supersedes 2`)
  expect(await write('d')).toBe('app a c d 200999,200999,')
  await author.succeed(`revert --on current ${quickReleaseOptions}`)
  expect(await write('e')).toBe('app a c d e 65534,65534,')
})
