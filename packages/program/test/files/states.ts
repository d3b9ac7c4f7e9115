import { join } from 'node:path'
import { dataFolderOf, writeFolderBinding } from '@instar/driver/files'
import { expect } from 'vitest'
import * as folder from '../../src/files/data-folder.js'
import { createSnapshotDirectory } from '../../src/files/directories.js'
import { listFolderTree, shell } from './folders.js'

const { signal } = new AbortController()
export const listNoOpenFiles = () => Promise.resolve(new Set<number>())
export const initialFilesScript = `mkdir -p a/deep b locked; for n in one two a/x a/y a/deep/z b/x locked/x; do echo $n > $n; done
  ln a/x b/twin; ln -s one link; touch -d 2020-01-01 a/x b/x one two; chmod 555 locked`
export const trialChangesScript = 'echo ONE > one; touch -d 2020-01-01 one; echo >> a/x; mv a/deep new; chmod 700 b'

/** A data folder with its snapshots. It records a file listing of each state before it leaves that state, so that tests can verify a restore. */
export class SnapshotFixture {
  readonly kept = new Map<string, string>()
  current = 's0'
  #count = 0
  constructor(readonly state: string) {}

  /** Makes a chain of three snapshots: s0, s1 and s2. */
  static async create(parent: string, script = initialFilesScript, bound?: string): Promise<SnapshotFixture> {
    const states = new SnapshotFixture(join(parent, 'state'))
    if (bound !== undefined) await writeFolderBinding(states.state, bound)
    await createSnapshotDirectory(states.state, 's0')
    await folder.moveStateIntoDataFolder(states.state, { space: 's0' }, signal)
    states.run(script)
    for (let i = 0; i < 3; i++) await states.prepare().then(() => states.release())
    return states
  }

  run(script: string): string {
    return shell(dataFolderOf(this.state), script)
  }

  prepare() {
    return folder.prepareSnapshot(this.state, true, signal, { openFiles: listNoOpenFiles })
  }

  note(): void {
    this.kept.set(this.current, listFolderTree(dataFolderOf(this.state)))
  }

  async release(): Promise<void> {
    this.note()
    await folder.takeSnapshot(this.state, { from: this.current, to: (this.current = `s${++this.#count}`) }, signal)
  }

  /**
   * Restores a snapshot, and compares its files with the recorded listing. The listing includes hard link counts, so it also reveals a file
   * that the data folder shares with a snapshot.
   */
  async enter(space: string, where = ''): Promise<void> {
    await folder.moveStateIntoDataFolder(this.state, { space, keep: [...this.kept.keys()] }, signal)
    this.current = space
    expect(listFolderTree(dataFolderOf(this.state)), `${space} ${where}`).toBe(this.kept.get(space))
  }

  async checkAll(where = ''): Promise<void> {
    for (const space of [...this.kept.keys()].reverse()) await this.enter(space, where)
  }
}
