// The set-up and the steps that the tests of the adopted notes service share.

import { mkdir, mkdtemp, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import type { LocalPeer } from '@instar/cli/testing'
import { readCommandLine } from '@instar/sandbox'
import { exampleModule } from '../fixtures/modules.js'
import { createNetwork } from '../fixtures/network.js'
import { listHostPids } from '../fixtures/processes.js'

/** Creates a network that adopts a database with one note, and returns the folder of that database. */
export async function adoptNotes(link?: string): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'instar-'))
  const adopt = join(directory, 'existing')
  await mkdir(adopt)
  const db = new DatabaseSync(join(adopt, 'notes.db'))
  db.exec(`CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT NOT NULL, done INTEGER NOT NULL DEFAULT 0);
    INSERT INTO notes VALUES (1, 'adopted', 1)`)
  db.close()
  if (link !== undefined) await symlink('notes.db', join(adopt, link))
  await createNetwork({ classes: [exampleModule('notes/v1')], directory, adopt, copy: true })
  return adopt
}

/** Finds the child processes of a peer whose command line contains a text. */
export async function findChildPids(peer: LocalPeer, text: string): Promise<number[]> {
  const children = await listHostPids(peer.pid!)
  return children.filter(pid => readCommandLine(pid).some(word => word.includes(text)))
}
