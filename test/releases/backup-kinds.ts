// The services whose backups are test vectors. Any release since 0.2.0 can run them. `scripts/write-vectors.mjs` imports this file without
// compiling it.

import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { isLaterRelease } from '@instar/formats'
import { counterCheck, writeCounterImage } from './counter-image.ts'
import type { Installation } from './installation.js'
import { atOnce, createNotes, notesFolderWithSteps } from './notes.ts'
import { peer, request, startWithHttp } from './vector-peer.ts'

/** A member that never appears, so that a call to it stays in the outbox. */
export const absentPeer = '12D3KooWD3eckifWpRn9wQpMG9R9hX3sD158z7EqHWmweQAJU5SA'

interface BackupKind {
  /** The first release that can run the service. */
  readonly since: string
  /** Creates a network, and leaves its peer running at version 2, with data from both versions. */
  create(by: Installation, release: string): Promise<void>
}

/** Whether a release converts a program's data with steps. Earlier ones have the option `--migrate`. */
export const hasSteps = (release: string): boolean => isLaterRelease(release, '0.3.0')

export const backupKinds: Readonly<Record<string, BackupKind>> = {
  class: {
    since: '0.2.0',
    async create(by) {
      const main = "export { default } from './letters.js'"
      const call = (method: string, ...args: unknown[]) =>
        by.call(peer, method, ...args.map(each => JSON.stringify(each)))
      await by.create(peer, main, ['--label', 'zone=north'])
      await call('receive', 'friend', { number: 1, text: 'letter 1' })
      await by.release(peer, 2, main)
      await by.committed(peer, 2)
      await call('receive', 'friend', { number: 2, text: 'letter 2' })
      await call('send', absentPeer, { number: 1, text: 'queued' })
      await call('remind', { number: 1, text: 'due' })
    }
  },
  program: {
    since: '0.2.0',
    async create(by, release) {
      await createNotes(by, peer, '--volume', 'media:folder', '--config', 'GREETING')
      await writeFile(join(by.home, 'greeting'), 'hello')
      await by.run(peer, 'service', 'config', '--set', 'GREETING', '--file', 'greeting')
      const port = await startWithHttp(by)
      await request(port, '/notes', { body: { text: 'milk' } })
      const migration = hasSteps(release) ? ['--migrations', 'steps'] : ['--migrate', './steps/1-old {media}']
      await by.sign(peer, 'release', await notesFolderWithSteps(by, 2, '1-old'), ...migration, ...atOnce)
      await request(port, '/notes', { body: { text: 'tea' } })
    }
  },
  image: {
    since: '0.3.0',
    async create(by) {
      const program = ['--program', await writeCounterImage(by, 1), ...counterCheck]
      await by.run(peer, 'network', 'create', ...program, '--keys', 'keys', '--no-passphrase')
      const port = await startWithHttp(by)
      await request(port, '/', { body: {} })
      await by.sign(peer, 'release', await writeCounterImage(by, 2), ...atOnce)
      await request(port, '/', { body: {} })
    }
  }
}

/** Lists the kinds of backups that the vectors of a release contain. */
export function listBackupKinds(release: string): string[] {
  return Object.keys(backupKinds).filter(kind => !isLaterRelease(backupKinds[kind]!.since, release))
}
