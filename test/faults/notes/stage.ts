import { existsSync } from 'node:fs'
import { cp, mkdir, mkdtemp, readdir, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { createLocalNetwork } from '@instar/cli/testing'
import { expect } from 'vitest'
import { exampleModule } from '../../fixtures/modules.js'
import { isServing } from '../recover.js'
import { rehearsalTimeoutMs, startConditions } from '../stage.js'
import { saveDataTemplate } from '../template.js'

/**
 * A wrapper script that starts each of the program's commands. It first runs any shell code that a test has injected for the command,
 * except in rehearsals.
 */
const wrapperScript = `fault=$1; shift; export NOTES_COMMAND=$fault
if [ -z "$INSTAR_REHEARSAL" ] && [ -f "$fault" ]; then . "$fault"; fi
exec "$@"`

/** Copies the notes example, and makes its commands run through the wrapper. */
async function copyExample(source: string, faults: string, language: string): Promise<void> {
  await cp(dirname(exampleModule('notes/v1')), source, { recursive: true })
  await symlink(join(import.meta.dirname, '../../../node_modules'), join(source, 'node_modules'))
  for (const release of [1, 2]) {
    const folder = join(source, `v${release}`)
    await writeFile(join(folder, 'wrapper.sh'), wrapperScript)
    await cp(join(import.meta.dirname, 'notes.py'), join(folder, 'notes.py'))
    const module = (await readFile(`${folder}.ts`, 'utf8'))
      .replace('ready:', 'stopMs: 1000, readyMs: 5000, ready:')
      .replace(/'\{node\}', '(\w+)\.mjs'/g, (node, name: string) => {
        const command = language === 'Python' ? `'python3', 'notes.py', '${release}'` : node
        return `'sh', 'wrapper.sh', '${faults}/${name}${release}', ${command}`
      })
    await writeFile(`${folder}.ts`, module)
  }
}

/** Starts a peer that has taken over an existing database with one note. */
export async function startPeerWithAdoptedNotes(language: string) {
  const directory = await mkdtemp(join(tmpdir(), 'instar-'))
  const source = join(directory, 'source')
  const faults = join(directory, 'faults')
  const adopt = join(directory, 'existing')
  await Promise.all([mkdir(adopt), mkdir(faults), copyExample(source, faults, language)])
  const db = new DatabaseSync(join(adopt, 'notes.db'))
  db.exec(`CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT NOT NULL, done INTEGER NOT NULL DEFAULT 0);
    INSERT INTO notes VALUES (1, 'adopted', 1)`)
  db.close()
  const network = await createLocalNetwork({ classes: [join(source, 'v1.ts')], directory, adopt, copy: true })
  const peer = network.addPeer('peer')
  const timing = { retryMinMs: 200, retryMaxMs: 1000, transformMs: 8000 }
  await peer.start({ words: ['--allow-programs', '--http', '0', '--set', `sandbox.write=${faults}`], timing })
  await peer.until('serves', isServing)
  return { network, peer, source, faults, adopt }
}

/** Creates a peer that has taken over a database with one note. The peer waits for the approval of version 2. */
export async function createNotesFixture(language: string) {
  const { network, peer, source, faults } = await startPeerWithAdoptedNotes(language)
  await network.upgrade(peer, {
    modules: [join(source, 'v2.ts')],
    schedule: 'manual',
    probation: '500ms',
    stable: '1h'
  })
  await peer.until('waits for its operator', startConditions.waiting, rehearsalTimeoutMs)
  return {
    network,
    peer,
    faults,
    restore: await saveDataTemplate(peer),
    /** Injects shell code that runs once, at the command's next start. The code must call `struck` when its fault has taken effect. */
    async inject(command: string, code: string) {
      for (const name of await readdir(faults)) await rm(join(faults, name))
      await writeFile(join(faults, command), `rm "$fault"; struck() { touch "${faults}/struck"; }\n${code}`)
    },
    struck: () => expect.poll(() => existsSync(join(faults, 'struck')), { timeout: 30_000 }).toBe(true),
    /** Finds all processes that the commands have started, without relying on the peer's records. */
    async processes() {
      const pids = (await readdir('/proc')).map(Number).filter(Number.isInteger)
      const found = await Promise.all(pids.map(pid => readFile(`/proc/${pid}/environ`, 'utf8').catch(() => '')))
      return pids.filter((_, i) => found[i]!.includes(`NOTES_COMMAND=${faults}`))
    }
  }
}
