import { existsSync } from 'node:fs'
import { access, constants, lstat, open, stat, type FileHandle } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { firstStartWaitReason } from '@instar/core'
import { formatDuration, formatSize, ignoreMissingFile, InstarError, useAndClose } from '@instar/formats'
import { dataPaths } from '@instar/node/control'
import type { CliCommand } from '../command.js'
import { withControlClient } from '../control/connect.js'
import { drivers } from '../drivers.js'
import { isFolder } from '../files.js'
import type { Io } from '../io.js'
import { confirm } from '../options/confirm.js'
import {
  resolveDataDirectory,
  resolveNewDataDirectory,
  type JsonOptions,
  type PeerCommandOptions
} from '../options/global.js'
import type { InstallOptions } from '../options/install.js'
import { runAsDirectoryOwner, runAsPeerUser } from '../options/installed-peer.js'

export function addPeerBackupCommand(peer: CliCommand): void {
  peer
    .command('backup')
    .argument('<file>', 'the file to write; an existing file is replaced only by a complete backup')
    .summary('write a running peer and its data to one file')
    .description(
      "Writes the state, code, identity and configuration of a running peer to one file, for instar peer restore. The service restarts once, and its calls wait as in an upgrade. The data directory needs free space for a copy of the service's files. The file is not encrypted and contains secrets. Signing keys are not included."
    )
    .withoutGlobals('--timeout')
    .examples('instar peer backup /backup/peer.tar.gz')
    .run(runBackup)
}

async function runBackup(io: Io, name: string, options: PeerCommandOptions): Promise<void> {
  const file = resolve(io.cwd, name)
  if (isFolder(file)) throw new InstarError('BadInput', `${name} is a folder: name a file in it.`)
  await access(`${dirname(file)}/`, constants.W_OK | constants.X_OK).catch((cause: unknown) => {
    const message = `${dirname(file)} is not a folder in which you can write: create it, or name another one.`
    throw new InstarError('BadInput', message, { cause })
  })
  // Refuse a path that exists and is not a regular file, such as /dev/stdout or a symbolic link. The backup would replace that path,
  // instead of writing to its target.
  if ((await lstat(file).catch(ignoreMissingFile))?.isFile() === false)
    throw new InstarError('BadInput', `${name} is a link, a pipe or a device: name an ordinary file.`)
  const { writeBackup } = await import('@instar/node/backup')
  io.line('Copying the data of the peer.')
  const { folder, version, pauseMs, coverage } = await withControlClient(
    options,
    io,
    async client => {
      if ((await client.status()).host.isInFirstStart)
        io.line(`The backup waits, because ${firstStartWaitReason.words}.`)
      return client.copyForBackup()
    },
    'endless'
  )
  io.line(`Calls have waited for ${formatDuration(pauseMs)}. Writing ${name}.`)
  const interrupted = new AbortController()
  const unsubscribe = io.onInterrupt(() => interrupted.abort())
  try {
    const directory = resolveDataDirectory(options, io)
    await writeBackup(join(directory, folder), file, {
      drivers,
      signal: interrupted.signal,
      asOwner: work => runAsPeerUser(directory, work)
    })
  } catch (thrown) {
    throw interrupted.signal.aborted ? new InstarError('Stopped', 'The backup was interrupted.') : thrown
  } finally {
    unsubscribe()
  }
  const { size: bytes } = await stat(file)
  io.result({ file, bytes, version, pauseMs, coverage }, () => [
    `Wrote ${name}: version ${version}, ${formatSize(bytes)}. It contains the key and the secrets of the peer, so keep it private.`,
    ...formatBackupCoverage(coverage)
  ])
}

export interface RestoreCommandOptions extends JsonOptions, InstallOptions {
  readonly data?: string
  readonly yes?: true
  readonly asIs?: true
  readonly queuedCalls?: 'send' | 'drop'
}

/** Runs `instar peer restore --as-is`, which accepts a data folder that the operator has restored by hand. */
export async function acceptManuallyRestoredFolder(
  io: Io,
  name: string | undefined,
  options: RestoreCommandOptions
): Promise<void> {
  if (name !== undefined) throw new InstarError('BadInput', `--as-is takes no file or version: leave out ${name}.`)
  const { acceptMismatchedDataFolder } = await import('@instar/node/backup')
  const isDry = options.dryRun === true
  const directory = resolveDataDirectory(options, io)
  const confirmFolder = async (folder: string): Promise<boolean> => {
    const question = `The service will run on ${folder} as it is now, without a migration. Accept it?`
    return confirm(question, options, io)
  }
  const result = await runAsPeerUser(directory, () => acceptMismatchedDataFolder(directory, confirmFolder, { drivers }))
  io.result(
    result,
    () => `${isDry ? 'Would accept' : 'Accepted'} ${result.folder}. A running peer then starts the service by itself.`
  )
}

/** Runs `instar peer restore` with a backup file. */
export async function runRestoreFromBackup(io: Io, name: string, options: RestoreCommandOptions): Promise<void> {
  const installs = options.install === true
  const [file, dataDirectory] = [
    resolve(io.cwd, name),
    (installs ? resolveNewDataDirectory : resolveDataDirectory)(options, io)
  ]
  if (!existsSync(file) || isFolder(file)) throw new InstarError('BadInput', `${name} is not a version or a file.`)
  const { restoreBackup } = await import('@instar/node/backup')
  // Load the installer only here, because a running peer loads this file too.
  const installer = installs ? await import('../install/install-peer.js') : undefined
  await installer?.prepareDirectoryForRestore(dataDirectory, options)
  const asUser = installs ? runAsDirectoryOwner : runAsPeerUser
  io.line(`Unpacking and checking ${name}.`)
  const restore = (opened: FileHandle) =>
    restoreBackup({
      file,
      opened,
      drivers,
      dataDirectory,
      now: io.now,
      queuedCalls: options.queuedCalls,
      async confirm({ made, peer, dataFolder, staying, returning, rebound, uncoveredDatabases }) {
        if (staying.length > 0) io.line(`These settings differ, and stay as they are now: ${staying.join(', ')}.`)
        if (returning.length > 0)
          io.line(`These values differ, and are restored together with the data: ${returning.join(', ')}.`)
        for (const each of rebound) await confirm(`${each} Restore the volume there?`, options, io)
        for (const each of uncoveredDatabases)
          io.line(
            `Warning: the backup lacks the database ${each}, so later steps would run on its rows a second time. Restore or empty it yourself before you start the peer.`
          )
        if (dataFolder?.isAdopted === false && !dataFolder.path.startsWith(join(dataPaths(dataDirectory).root, '/')))
          io.line(
            `Warning: the files were in ${dataFolder.path}. A service that has stored this path needs the old --data.`
          )
        const question = `${peer} will lack all writes since ${made}, and must not run anywhere else. Restore it in ${dataDirectory}?`
        return confirm(question, options, io)
      }
    })
  // Open the file before switching to the peer's user, who may not be allowed to read it.
  const result = await useAndClose(await open(file), opened => asUser(dataDirectory, () => restore(opened)))
  const { restored, aside, peer, version, made } = result
  io.result(result, () => [
    `${restored ? 'Restored' : 'The backup is intact. Would restore'} ${peer} at version ${version}, as it was at ${made}.`,
    ...formatBackupCoverage(result.coverage),
    ...(aside === undefined ? [] : [`The replaced files are in ${aside}.`]),
    ...(restored
      ? [
          ...(result.databases ?? []).map(
            each =>
              `The first start fills the database ${each}, which must be empty. To name another one, first run instar service config --set database.${each}.`
          ),
          installs
            ? []
            : 'Run instar peer start. The peer then catches up, and its status says if it lacks the code of an old version.'
        ]
      : [])
  ])
  await installer?.installPeer({ peer: { dataDirectory }, options }, io)
}

function formatBackupCoverage(coverage: string | undefined): string[] {
  return coverage === undefined ? [] : [`The backup ${coverage}.`]
}
