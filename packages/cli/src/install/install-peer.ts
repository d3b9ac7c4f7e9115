// Installs a peer as a systemd unit. Each step is idempotent, so the command can be repeated after any failure.
//
// The installer does not store the peer's options or join the network itself. It passes the options and the ticket through
// `systemdStartOptionsFile`, and the peer handles them as it does at any other start. So the service never runs outside its unit.

import { existsSync, lstatSync, readdirSync, statSync } from 'node:fs'
import { chown, copyFile, mkdir, rm, symlink, writeFile } from 'node:fs/promises'
import { EOL } from 'node:os'
import { dirname } from 'node:path'
import { ignoreErrorCode, InstarError } from '@instar/formats'
import { snapshotsFolderName } from '@instar/driver/files'
import { dataPaths, type ConfigChange } from '@instar/node/control'
import { hasShiftedOwnerIds, shiftOwnerIds } from '@instar/program/internal'
import { listMissingContainerPackages } from '@instar/sandbox'
import { withControlClient } from '../control/connect.js'
import { drivers } from '../drivers.js'
import { CheckFailedError } from '../exit-code.js'
import { writeAtomically } from '../files.js'
import type { Io } from '../io.js'
import { loadEnvFileValues } from '../options/env-file.js'
import type { InstallOptions } from '../options/install.js'
import {
  findInstalledPeer,
  runAsDirectoryOwner,
  type SystemdStartOptions,
  systemdStartOptionsFile,
  systemdUnitFile,
  systemdUnitName
} from '../options/installed-peer.js'
import { listFoldersAdoptedInPlace, maybeAdoptFolders, type FolderAdoptionOptions } from '../options/program.js'
import { describeSkippedEnvValues } from '../settings/env-file-import.js'
import { prepareEnvFileImport } from '../settings/peer-settings.js'
import { waitForInstalledService } from './await-service.js'
import {
  assertRootAndSystemd,
  findInstarInstallation,
  findSystemUser,
  instarInstallFolder,
  runSystemTool,
  stageInstarCopy
} from './machine.js'
import { renderSystemdUnit } from './systemd-unit.js'
import {
  allocateSubordinateIds,
  assertNoDockerOwnerIds,
  createSystemUser,
  defaultPeerUser,
  findUserIdMaps,
  systemFolderPattern
} from './users.js'

interface InstallInit {
  readonly peer: SystemdStartOptions
  /** The command-line arguments for the online keys. Default: the arguments in the existing systemd unit. */
  readonly keyWords?: readonly string[] | undefined
  readonly options: InstallOptions & FolderAdoptionOptions
  /**
   * Set if the command has just created the network, or is a dry run of that creation. The installer then does not adopt the folders of
   * `--adopt`, because creating the network already adopts them.
   */
  readonly isFirstPeer?: boolean
}

interface InstallStep {
  /** The description of the step for the operator, such as "create the user instar". */
  readonly text: string
  readonly run: () => Promise<unknown>
}

const commandSymlinkPath = '/usr/local/bin/instar'
const stopTimeoutMs = 10 * 60_000

/** Checks that a peer can be installed on this machine with this data directory. @throws InstarError BadInput, AccessDenied */
export function assertPeerInstallable(directory: string, { dryRun }: InstallOptions): void {
  if (dryRun !== true) assertRootAndSystemd()
  const { root, config, genesis, identityKey, state, restoring } = dataPaths(directory)
  const installed = findInstalledPeer()
  if (existsSync(systemdUnitFile) && installed === undefined)
    throw new InstarError('BadInput', `Instar has not written ${systemdUnitFile}: stop that unit, and remove the file.`)
  if (installed !== undefined && installed.data !== root)
    throw new InstarError(
      'BadInput',
      `The peer in ${installed.data} is installed, and a machine has only one such peer: run instar peer uninstall first.`
    )
  // Refuse a directory with unrelated files. The installer changes the directory's owner, which would damage a shared folder such as /srv.
  const hasFiles = existsSync(root) && readdirSync(root).some(name => name !== 'lost+found')
  if (hasFiles && ![config, genesis, identityKey, state, restoring].some(existsSync))
    throw new InstarError('BadInput', `${root} has other files than those of a peer: name a new folder with --data.`)
}

/** Installs a peer, or restarts the installed one with new options. Resolves when its service responds. */
export async function installPeer(init: InstallInit, io: Io): Promise<void> {
  const { options } = init
  const data = dataPaths(init.peer.dataDirectory).root
  assertPeerInstallable(data, options)
  const { file, timeout } = options
  const values = file === undefined ? undefined : await loadEnvFileValues(io, file)
  const selectValues = async () => values && prepareEnvFileImport(io, { data, timeout }, values, file ?? '-')
  const imported = await selectValues()
  const { steps, unit, start } = await planInstallation(init, data, imported?.change, io)
  for (const line of describeSkippedEnvValues(imported?.skipped ?? [])) io.line(line)
  if (options.dryRun === true) {
    const [texts, lines] = [steps.map(each => each.text), await unit()]
    io.result({ dryRun: true, data, steps: texts, unit: lines }, () => [
      'The command would:',
      ...texts.map(each => `  ${each}`),
      '',
      `${systemdUnitFile}:`,
      ...lines
    ])
    return
  }
  for (const { text, run } of steps) {
    io.line(`- ${text}`)
    await run()
  }
  const missing = listMissingContainerPackages().join(' ')
  if (missing !== '') io.line(`Note: to run images, this machine also needs \`sudo apt install ${missing}\`.`)
  await waitForInstalledService({ data, timeout }, io, async () => {
    await runSystemTool('systemctl', 'stop', systemdUnitName)
    await start({ dataDirectory: data, allowPrograms: true })
  })
  // Check again which values of the .env file are skipped. That depends on the release, which a joining peer has only now received.
  if (imported?.skipped.length === 0)
    for (const line of describeSkippedEnvValues((await selectValues())?.skipped ?? [])) io.line(line)
}

/** Creates the user and an empty directory for a peer, so that a backup can be restored with the rights of that user. */
export async function prepareDirectoryForRestore(directory: string, options: InstallOptions): Promise<void> {
  assertPeerInstallable(directory, options)
  if (existsSync(directory) && statSync(directory).uid !== 0) return
  if ((await findSystemUser(defaultPeerUser)) === undefined) await createSystemUser(defaultPeerUser, directory)
  await createDirectory(directory)
  await runSystemTool('chown', '-R', `${defaultPeerUser}:`, directory)
}

/** Validates all input, and returns the steps of the installation without running them. */
async function planInstallation(
  { peer, keyWords, options, isFirstPeer }: InstallInit,
  data: string,
  change: ConfigChange | undefined,
  io: Io
) {
  const node = await import('@instar/node')
  const asOwner = <T>(work: () => Promise<T>): Promise<T> => runAsDirectoryOwner(data, work)
  await asOwner(async () => {
    // Skip the validation of the options if the peer runs a release of Instar that an update has delivered. That release may have written
    // settings that the release running this command does not know.
    if (isFirstPeer !== true && !(await node.shouldLaunchNewerInstar(peer))) await node.assertValidPeerOptions(peer)
    if (change !== undefined) await node.configureStoppedOrNewPeer(data, { ...change, dryRun: true }, { drivers })
  })
  const { command, copyFrom } = findInstarInstallation()
  const uid = statSync(data, { throwIfNoEntry: false })?.uid ?? 0
  const owner = uid === 0 ? undefined : await findSystemUser(uid)
  const user = owner ?? defaultPeerUser
  // Adopt folders only for a peer that has never run (it has no journal). Repeating the command thus leaves an existing peer's data unchanged.
  const isNew = !existsSync(dataPaths(data).journal)
  const adopted = isNew ? listFoldersAdoptedInPlace(options, io) : []
  await assertMayChownAdopted(adopted, user)
  const words = keyWords ?? findInstalledPeer()?.words ?? []
  const unit = async () => {
    const ids = await findUserIdMaps(user)
    return asOwner(async () => {
      const writable = [...new Set([...(await node.listWritableFolders(data, { drivers })), ...adopted])]
      const granted = await node.loadGrantedPaths(data, peer.settings)
      return renderSystemdUnit({ instar: command, user, data, words, writable, granted, ids })
    })
  }
  const start = (given: SystemdStartOptions) =>
    startUnit(
      { ...given, dataDirectory: data },
      isFirstPeer === true ? '`sudo instar peer start`' : 'the command again'
    )

  const steps: InstallStep[] = []
  const add = (isNeeded: boolean, text: string, run: InstallStep['run']): void => {
    if (isNeeded) steps.push({ text, run })
  }
  let replaceInstar: (() => Promise<void>) | undefined
  const hasUser = owner !== undefined || (await findSystemUser(user)) !== undefined
  add(!hasUser, `create the user ${user}`, () => createSystemUser(user, data))
  add((await findUserIdMaps(user)) === undefined, `give subordinate ids to ${user}, for containers`, () =>
    allocateSubordinateIds(user)
  )
  add(copyFrom !== undefined, `copy Instar to ${instarInstallFolder}`, async () => {
    replaceInstar = await stageInstarCopy(copyFrom ?? '')
  })
  add(existsSync(systemdUnitFile) || existsSync(dataPaths(data).config), 'stop the peer if it runs', () =>
    stopPeer(data, io)
  )
  add(!existsSync(data), `create ${data}`, () => createDirectory(data))
  const adopts = options.adopt !== undefined && isFirstPeer !== true
  add(adopts && isNew, 'adopt the data', () => asOwner(() => maybeAdoptFolders(options, data, io)))
  add(adopts && !isNew, "keep the peer's data, and adopt nothing", () => Promise.resolve())
  const given = [...(owner === undefined ? [data] : []), ...adopted]
  add(given.length > 0, `give ${given.join(' and ')} to the user ${user}`, () => chownFolders(given, data, user))
  const names = Object.keys(change?.set ?? {})
  add(names.length > 0, `store the values ${names.join(', ')}`, () =>
    asOwner(() => node.configureStoppedOrNewPeer(data, change, { drivers }))
  )
  const [script = ''] = command
  const hasLink = lstatSync(commandSymlinkPath, { throwIfNoEntry: false }) !== undefined
  add(command.length === 1 && !hasLink, `link ${commandSymlinkPath}`, async () => {
    await mkdir(dirname(commandSymlinkPath), { recursive: true })
    await symlink(script, commandSymlinkPath)
  })
  const kept = `${systemdUnitFile}.old`
  add(findInstalledPeer()?.isOurs === false, `keep the old unit as ${kept}`, () => copyFile(systemdUnitFile, kept))
  add(true, `write ${systemdUnitFile}`, async () => writeUnit(await unit()))
  add(true, 'start the peer, now and at each boot', async () => {
    await replaceInstar?.()
    await start(peer)
  })
  return { steps, unit, start }
}

async function assertMayChownAdopted(adopted: readonly string[], user: string): Promise<void> {
  const shared = adopted.find(each => systemFolderPattern.test(each))
  if (shared !== undefined)
    throw new InstarError(
      'BadInput',
      `--install would give all of ${shared} to the user ${user}: name only the service's own folder with --adopt.`
    )
  // A joining peer does not know yet whether its service runs in containers. So guess from the folder's owner: if the owner's id belongs to
  // no user account, assume that a Docker container has written the folder.
  for (const folder of adopted.filter(existsSync))
    if ((await findSystemUser(statSync(folder).uid)) === undefined)
      assertNoDockerOwnerIds(adopted.filter(existsSync), true)
}

/**
 * Makes the peer's user the owner of the folders. If containers have written to a folder, only the files that root owns are changed there,
 * because the containers depend on the owner ids of the other files.
 */
async function chownFolders(folders: readonly string[], data: string, user: string): Promise<void> {
  for (const folder of folders) {
    const hasOwners = folder === data ? existsSync(dataPaths(data).images) : hasShiftedOwnerIds(folder)
    // If the peer has run as root so far, its containers' files have the machine's real user ids as owners. Shift these ids into the
    // subordinate id range of the peer's new user.
    const ids = hasOwners && existsSync(dataPaths(folder).journal) && folder === data && (await findUserIdMaps(user))
    if (ids) await shiftOwnerIds([folder], 'in', ids)
    await runSystemTool('chown', '-R', ...(hasOwners ? ['--from=0'] : []), `${user}:`, folder)
    // If root has adopted data on another disk, the snapshots folder for that data belongs to root. So change the owner of that folder too.
    const snapshots = folder + snapshotsFolderName
    if (existsSync(snapshots)) await runSystemTool('chown', '-R', '--from=0', `${user}:`, snapshots)
  }
}

async function createDirectory(data: string): Promise<void> {
  // Use the `install` tool, because it ignores root's umask. With a strict umask, the peer's user could not enter the newly created parent folders.
  await runSystemTool('install', '--directory', '--mode=700', data)
}

/** Stops the unit, and also a peer that runs in a terminal, because the unit cannot start while that peer uses the data directory. */
async function stopPeer(data: string, io: Io): Promise<void> {
  if (existsSync(systemdUnitFile)) await runSystemTool('systemctl', 'stop', systemdUnitName)
  await withControlClient({ data, timeout: stopTimeoutMs }, io, client => client.stop()).catch(
    ignoreErrorCode('PeerNotRunning')
  )
}

async function writeUnit(lines: readonly string[]): Promise<void> {
  await writeAtomically(systemdUnitFile, `${lines.join(EOL)}${EOL}`)
  // The unit file must be readable for all users, because their `instar` commands find the installed peer through it.
  await runSystemTool('chmod', '644', systemdUnitFile)
  await runSystemTool('systemctl', 'daemon-reload')
  await runSystemTool('systemctl', 'enable', systemdUnitName)
}

/** Starts the stopped unit with these options. @throws CheckFailedError with the peer's own message */
async function startUnit(peer: SystemdStartOptions, again: string): Promise<void> {
  const { uid, gid } = statSync(peer.dataDirectory)
  const since = `--since=@${(Date.now() / 1000).toFixed(3)}`
  await rm(systemdStartOptionsFile, { force: true })
  try {
    await writeFile(systemdStartOptionsFile, JSON.stringify(peer), { mode: 0o600, flag: 'wx' })
    await chown(systemdStartOptionsFile, uid, gid)
    // Reset systemd's limit on repeated starts. `reset-failed` fails if systemd has not loaded the unit yet, which is harmless.
    await runSystemTool('systemctl', 'reset-failed', systemdUnitName).catch(() => undefined)
    await runSystemTool('systemctl', 'start', systemdUnitName)
  } catch (cause) {
    await runSystemTool('journalctl', '--sync')
    const journalText = await runSystemTool(
      'journalctl',
      `--unit=${systemdUnitName}`,
      since,
      '--priority=warning',
      '--output=cat',
      '--lines=5'
    )
    throw new CheckFailedError(
      `The peer does not start. Fix the cause, and run ${again}. The journal says: ${journalText}`,
      {
        cause
      }
    )
  } finally {
    await rm(systemdStartOptionsFile, { force: true })
  }
}
