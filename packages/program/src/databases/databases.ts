// Keeps a program's own (not shared) databases at the same state as its files. Before a command runs on a different state than the last
// one, the peer saves the rows under the name of the last state. If the new state has saved rows, the peer sets the present rows aside,
// restores the saved rows, and runs `afterRestore`. This one rule serves upgrades, rollbacks, old states and backups. The peer stores the
// following files, of which commands see only `work/` or `measuring/`:
//
//     contents.json            which state the databases hold; see `DatabaseContents`
//     saved/<state>/<name>     the rows of a state that is out of use. Even an empty folder means that `afterRestore` must run
//     aside/version-<n>.…      rows that a restore has dropped. Only the operator deletes them
//     work/, measuring/        the file of the running command
//
// Each step is on disk before the next begins, and is safe to repeat after a kill. After a failed restore, the peer returns to the last
// state. PostgreSQL then still has the rows of that state, so the return needs no restore, which could fail too.

import { constants, existsSync } from 'node:fs'
import { copyFile, link, lstat, mkdir, readdir, readFile, rename } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import {
  ignoreMissingFile,
  InstarError,
  listDatabaseVolumes,
  maybeParseJson,
  messageOf,
  stripFullStop,
  toDatabaseBinding,
  type ProgramPlan
} from '@instar/formats'
import { removeDirectory, replaceFileAtomically, syncPath } from '@instar/disk'
import { createRedactor, describeProcessExit, type RunningCommand } from '@instar/sandbox'
import { toStateDatabaseError } from '@instar/simulator-runtime/peer'
import { findStateFolder, snapshotPathOf, statePartListPathOf } from '../files/directories.js'
import { getInheritedEnvironment, selectDeclaredConfig } from '../launch/command-line.js'
import type { ProgramJob } from '../launch/environment.js'
import { awaitCommandExit, flushChangedFiles, mentionsFullDisk } from '../launch/job.js'
import { launchProgramCommand } from '../launch/launch.js'
import { assertDatabaseCommandSucceeded, createPostgresqlTools, type DatabaseTools } from './postgresql.js'

/** Records which state's rows the databases currently hold. */
interface DatabaseContents {
  readonly space: string
  /** The last version of the program that has used the databases. */
  readonly version: number
  readonly program: ProgramPlan
  /**
   * In the phase `saved`, no command has run since the rows were saved or restored. In the phase `restoring`, the databases may be
   * incomplete, and only the dumps are valid.
   */
  readonly phase: 'used' | 'saved' | 'restoring'
  /**
   * In the phase `restoring`: the addresses of the databases that may be overwritten, because their rows are saved elsewhere. In a backup,
   * this list is absent.
   */
  readonly replaceable?: readonly string[]
  /**
   * In the phase `restoring`: each database's fingerprint (a string that changes with each restore) from when it held the rows of the state
   * `space`. The keys are database addresses.
   */
  readonly fingerprints?: Readonly<Record<string, string | undefined>> | undefined
}

/** A database that only this peer's program uses. */
export interface UnsharedDatabase {
  readonly name: string
  readonly address: string
  readonly tools: DatabaseTools
}

/** Saves and restores the databases that only this peer's program uses. Methods throw InstarError DatabaseFailed. */
export class ProgramDatabases {
  readonly #folder: string
  readonly #job: ProgramJob

  constructor(folder: string, job: ProgramJob) {
    this.#folder = folder
    this.#job = job
  }

  /** Makes the databases match a state whose files are in the data folder. Call it before a command runs on that state. */
  enter(space: string): Promise<void> {
    return this.#wrapDiskErrors(this.#enter(space))
  }

  async #enter(space: string): Promise<void> {
    const { version, program } = this.#job
    const last = await this.#read()
    if (last === undefined && program.afterRestore === undefined && listDatabaseVolumes(program).length === 0) return
    const saved = this.#savedFolderOf(space)
    if (last !== undefined && (last.space !== space || last.phase !== 'used')) {
      const isReturn = existsSync(saved)
      if (last.phase === 'restoring' || (isReturn && last.space !== space)) await this.#restore(last, space)
      else if (last.phase === 'used') await this.#saveForSwitch(last)
      if (isReturn) await runAfterRestoreCommand(this.#job)
    }
    const used: DatabaseContents = { space, version, program, phase: 'used' }
    // Write only if the record has changed, so that an ordinary start also works on a full disk.
    if (!isDeepStrictEqual(last, JSON.parse(JSON.stringify(used)))) await this.#write(used)
    await removeDirectory(saved)
  }

  /**
   * Dumps the databases of a state, before the peer takes a snapshot of the state's files.
   * @param isRollback if true, the dumps are also set aside for the operator
   */
  leave(space: string, isRollback: boolean): Promise<void> {
    return this.#wrapDiskErrors(this.#leave(space, isRollback))
  }

  async #leave(space: string, isRollback: boolean): Promise<void> {
    const before = await this.#read()
    if (before?.space !== space || before.phase !== 'used') await this.enter(space)
    const last = await this.#read()
    if (last === undefined) return
    await this.#saveForSwitch(last)
    if (!isRollback) return this.#shareWithOlderStates(space, before?.program)
    for (const { name } of this.#listUnsharedDatabases(last))
      await this.#setAside(join(this.#savedFolderOf(space), name), last.version)
  }

  /**
   * Older states have no dump of a database that a later release has added. This method hard-links the first dump of each such database
   * into those states. Otherwise a restore of an older state would keep the database's newer rows (R26).
   */
  async #shareWithOlderStates(space: string, program: ProgramPlan | undefined): Promise<void> {
    const added = (await listFolderNames(this.#savedFolderOf(space))).filter(
      name => program?.volumes?.[name] === undefined
    )
    for (const name of added)
      for (const older of await listFolderNames(dirname(snapshotPathOf(this.#job.stateDirectory, space)))) {
        const folder = this.#savedFolderOf(older)
        if (existsSync(join(folder, name))) continue
        await mkdir(folder, { recursive: true, mode: 0o700 })
        await link(join(this.#savedFolderOf(space), name), join(folder, name))
        for (const each of [folder, dirname(folder)]) await syncPath(each)
      }
  }

  /** Checks that each database user has the permissions for a restore. It changes nothing. */
  async assertPermitted(): Promise<void> {
    for (const { name, tools } of this.#listUnsharedDatabases(await this.#read()))
      await this.#wrapErrors(describeRestoreProblem(name), () => tools.assertPermitted?.(), sharedBindingAdvice)
  }

  /**
   * Dumps each database, passes the temporary dump to `use`, and returns how many milliseconds the dumps took. It changes nothing, and runs
   * no command of the new version.
   */
  async measureSaveMs(use: (database: UnsharedDatabase, dump: string) => Promise<void>): Promise<number> {
    let savingMs = 0
    const builtIn = listDatabaseVolumes(this.#job.program).filter(([, { kind }]) => kind === 'postgresql')
    const program = { ...this.#job.program, volumes: Object.fromEntries(builtIn) }
    for (const database of this.#listUnsharedDatabases(await this.#read(), { ...this.#job, program })) {
      const save = async (file: string): Promise<void> => {
        const begunMs = performance.now()
        await this.#saveTo(file, database.tools)
        savingMs += performance.now() - begunMs
        await use(database, file)
      }
      await this.#withFile(database.name, save, 'measuring')
    }
    return savingMs
  }

  /** Writes the rows of all states to a backup, while the program is stopped. Returns the names of the databases. */
  async backUp(to: string): Promise<string[]> {
    const last = await this.#read()
    if (last === undefined) return []
    const copy = new ProgramDatabases(to, this.#job)
    for (const space of await listFolderNames(join(this.#folder, 'saved'))) {
      await mkdir(copy.#savedFolderOf(space), { recursive: true, mode: 0o700 })
      for (const name of await listFolderNames(this.#savedFolderOf(space)))
        await link(join(this.#savedFolderOf(space), name), join(copy.#savedFolderOf(space), name)).catch(
          ignoreMissingFile
        )
    }
    await this.#save(this.#listUnsharedDatabases(last), copy.#savedFolderOf(last.space))
    await copy.#write({ ...last, phase: 'restoring' })
    return this.#listUnsharedDatabases(last).map(each => each.name)
  }

  /** Deletes the database dumps of each state that has been deleted, which means that both its files and its list of parts are gone. */
  async dropUnused(): Promise<void> {
    const { stateDirectory } = this.#job
    for (const space of await listFolderNames(join(this.#folder, 'saved')))
      if (
        (await findStateFolder(stateDirectory, space)) === undefined &&
        !existsSync(statePartListPathOf(stateDirectory, space))
      )
        await removeDirectory(this.#savedFolderOf(space))
  }

  async #saveForSwitch(last: DatabaseContents): Promise<void> {
    await this.#save(this.#listUnsharedDatabases(last), this.#savedFolderOf(last.space), ({ name, tools }, file) =>
      this.#wrapErrors(describeRestoreProblem(name), () => tools.assertRestorable?.(file), sharedBindingAdvice)
    )
    await this.#write({ ...last, phase: 'saved' })
  }

  async #restore(last: DatabaseContents, space: string): Promise<void> {
    const { version, program } = this.#job
    const [saved, left] = [this.#savedFolderOf(space), this.#savedFolderOf(last.space)]
    // After an interrupted restore, fall back to the last state's dump for each database of which the wanted state has no dump. The
    // interrupted restore may have emptied that database.
    const sources = last.phase === 'restoring' ? [saved, left] : [saved]
    const due = this.#listUnsharedDatabases(last).flatMap(database => {
      const source = sources.map(each => join(each, database.name)).find(each => existsSync(each))
      return source === undefined ? [] : { ...database, source }
    })
    for (const database of due)
      if (last.phase === 'restoring' && last.replaceable?.includes(database.address) !== true)
        await this.#protectUnknownRows(database)
    const found = await this.#disconnect(due)
    if (last.phase !== 'restoring') {
      await this.#save(this.#listUnsharedDatabases(last), left)
      // Set the dump aside first, because the author's restore command can fail after it has dropped the rows.
      for (const { name, tools } of due)
        if (tools.fingerprint === undefined) await this.#setAside(join(left, name), last.version)
    }
    const fingerprints = last.phase === 'restoring' ? last.fingerprints : found
    await this.#write({ ...last, phase: 'restoring', replaceable: due.map(each => each.address), fingerprints })
    for (const { source, ...database } of due) {
      const { address } = database
      const isUntouched = found[address] !== undefined && found[address] === fingerprints?.[address]
      if (!isUntouched || dirname(source) !== left) await this.#restoreFrom(source, database)
    }
    for (const name of last.space === space ? [] : await listFolderNames(left))
      if (existsSync(join(saved, name))) await this.#setAside(join(left, name), last.version)
    // Set aside the dumps that were not restored. The operator has since bound those databases as shared, and may want to restore them by hand.
    for (const name of await listFolderNames(saved))
      if (!due.some(each => each.name === name)) await this.#setAside(join(saved, name), version)
    await this.#write({ space, version, program, phase: 'saved' })
  }

  /** Terminates leftover sessions, and returns the fingerprint of each database by its address. */
  async #disconnect(databases: readonly UnsharedDatabase[]): Promise<Record<string, string | undefined>> {
    const found: Record<string, string | undefined> = {}
    for (const { name, address, tools } of databases)
      await this.#withFile(name, file =>
        this.#wrapErrors(`The database ${name} is not usable`, async () => {
          await tools.disconnect?.()
          found[address] = await tools.fingerprint?.(file)
        })
      )
    return found
  }

  #restoreFrom(source: string, { name, tools }: UnsharedDatabase): Promise<void> {
    const advice = `; remove the cause or, if the program stays down, restore ${source} into a new database by hand, and bind that as shared`
    const detail = { restoreFailed: tools.fingerprint !== undefined }
    return this.#withFile(name, async file => {
      // Pass a copy of the dump, because the author's command may change its file.
      await copyFile(source, file, constants.COPYFILE_FICLONE)
      await this.#wrapErrors(`The database ${name} could not be restored`, () => tools.restore(file), advice, detail)
    })
  }

  /**
   * Prevents a restore from overwriting rows of unknown origin. A peer that was restored from a backup may still be configured with the
   * original peer's database. The built-in tools check that the database is empty. Other tools cannot check that, so the peer dumps the
   * rows and sets them aside.
   */
  async #protectUnknownRows({ name, tools }: UnsharedDatabase): Promise<void> {
    const what = `The saved rows need an empty database, so set database.${name} to one with \`instar service config\``
    if (tools.assertEmpty !== undefined) return this.#wrapErrors(what, () => tools.assertEmpty?.())
    await this.#withFile(name, async file => {
      await this.#saveTo(file, tools)
      await this.#setAside(file, this.#job.version)
    })
  }

  async #save(
    databases: readonly UnsharedDatabase[],
    folder: string,
    check?: (database: UnsharedDatabase, file: string) => Promise<void>
  ): Promise<void> {
    await mkdir(folder, { recursive: true, mode: 0o700 })
    for (const database of databases)
      await this.#withFile(database.name, async file => {
        await this.#saveTo(file, database.tools)
        await check?.(database, file)
        await assertFile(file)
        await rename(file, join(folder, database.name))
      })
    for (const each of [folder, dirname(folder), this.#folder]) await syncPath(each)
  }

  #saveTo(file: string, tools: DatabaseTools): Promise<void> {
    return this.#wrapErrors(`The database ${basename(file)} could not be saved`, async () => {
      await tools.save(file)
      await assertFile(file)
      await syncPath(file)
    })
  }

  async #setAside(file: string, version: number): Promise<void> {
    const time = (await lstat(file)).mtime.toISOString().replaceAll(':', '-')
    const path = join(this.#folder, 'aside', `version-${version}.${basename(file)}.${time}.dump`)
    await mkdir(dirname(path), { recursive: true, mode: 0o700 })
    if (!existsSync(path)) await link(file, path)
    for (const each of [dirname(path), this.#folder]) await syncPath(each)
  }

  async #withFile(name: string, use: (file: string) => Promise<void>, folder = 'work'): Promise<void> {
    const work = join(this.#folder, folder)
    await removeDirectory(work)
    await mkdir(work, { recursive: true, mode: 0o700 })
    await use(join(work, name)).finally(() => removeDirectory(work))
  }

  /**
   * Lists the unshared databases of both the job's version and the last version. Both are needed so that a release that adds a database can
   * be rolled back.
   */
  #listUnsharedDatabases(last: DatabaseContents | undefined, job = this.#job): UnsharedDatabase[] {
    const { version, program } = last ?? job
    const all = [{ ...job, version, program, config: selectDeclaredConfig(program, job.values) }, job].flatMap(
      listUnsharedDatabases
    )
    return [...new Map(all.map(each => [each.name, each])).values()]
  }

  async #wrapErrors(what: string, work: () => Promise<void> | undefined, advice = '', detail = {}): Promise<void> {
    try {
      await work()
    } catch (cause) {
      this.#job.signal.throwIfAborted()
      throw new InstarError('DatabaseFailed', `${what}: ${stripFullStop(messageOf(cause))}${advice}.`, {
        cause,
        detail
      })
    }
  }

  /** Converts file-system errors with `toStateDatabaseError`, because a full or failing disk must not count against a version. */
  #wrapDiskErrors(work: Promise<void>): Promise<void> {
    return work.catch((thrown: unknown) => Promise.reject(toStateDatabaseError(thrown, this.#folder)))
  }

  #savedFolderOf(space: string): string {
    // Use `snapshotPathOf` to validate the state's name, because it refuses path traversal.
    return join(this.#folder, 'saved', basename(snapshotPathOf(this.#job.stateDirectory, space)))
  }

  async #read(): Promise<DatabaseContents | undefined> {
    const path = join(this.#folder, 'contents.json')
    const text = await readFile(path, 'utf8').catch(ignoreMissingFile)
    const contents = maybeParseJson(text ?? '') as DatabaseContents | undefined
    if (text === undefined || typeof contents?.space === 'string') return contents
    throw new InstarError('DataDirectoryDamaged', `${path} is damaged: restore a backup of this peer.`)
  }

  async #write(contents: DatabaseContents): Promise<void> {
    await mkdir(this.#folder, { recursive: true, mode: 0o700 })
    await syncPath(dirname(this.#folder))
    await replaceFileAtomically(join(this.#folder, 'contents.json'), JSON.stringify(contents), 0o600)
  }
}

/**
 * Runs the author's `afterRestore` command, if the program has one. That command is for data that was restored or copied.
 * @throws InstarError HostFailed, DiskFull
 */
export async function runAfterRestoreCommand(job: ProgramJob): Promise<void> {
  if (job.program.afterRestore === undefined) return
  const begunMs = Date.now()
  const exit = await awaitCommandExit(
    await launchProgramCommand(job, job.program.afterRestore, { source: 'migration' }),
    job.signal
  )
  // Sync the command's changes to disk. The peer next records that the command has run, so a power cut must not undo its work.
  if (exit.code === 0) return job.isDurable ? flushChangedFiles(job, begunMs) : undefined
  const how = describeProcessExit(exit)
  const message = `The command that version ${job.version} runs after a restore failed: ${how}.`
  throw new InstarError(mentionsFullDisk(exit) ? 'DiskFull' : 'HostFailed', message, { detail: { how } })
}

function listUnsharedDatabases(job: ProgramJob): UnsharedDatabase[] {
  const { launcher, values, version, signal } = job
  const succeed = async (command: RunningCommand): Promise<void> =>
    assertDatabaseCommandSucceeded(await awaitCommandExit(command, signal))
  return listDatabaseVolumes(job.program).flatMap(([name, volume]) => {
    const binding = toDatabaseBinding(values[`database.${name}`])
    if (binding?.isOwn !== true) return []
    const { address, password } = binding
    if (volume.kind === 'database') {
      const run = (args: readonly string[]) => async (file: string) =>
        succeed(await launchProgramCommand(job, args, { source: 'migration', file }))
      return { name, address, tools: { save: run(volume.save), restore: run(volume.restore) } }
    }
    const env = { ...getInheritedEnvironment(), PGPASSWORD: password, PGCONNECT_TIMEOUT: '10' }
    const common = { env, cwd: '/', version, source: 'migration', redact: createRedactor(values) } as const
    const tools = createPostgresqlTools(address, async (argv, file) =>
      succeed(await launcher.start({ ...common, argv, reach: { write: file === undefined ? [] : [dirname(file)] } }))
    )
    return { name, address, tools }
  })
}

/** Throws unless the dump is a regular file. A symbolic link could make the peer read its own keys. */
async function assertFile(file: string): Promise<void> {
  if ((await lstat(file).catch(ignoreMissingFile))?.isFile() !== true) throw new Error('its command wrote no {file}')
}

const sharedBindingAdvice = '; to go on without rollbacks of its rows, bind the database as shared'

function describeRestoreProblem(name: string): string {
  return `A rollback would fail to restore the database ${name}`
}

async function listFolderNames(folder: string): Promise<string[]> {
  return (await readdir(folder).catch(ignoreMissingFile)) ?? []
}
