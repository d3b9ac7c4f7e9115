import { existsSync } from 'node:fs'
import { mkdir, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import {
  defaultModuleBundleId,
  formatCount,
  formatDuration,
  formatSize,
  InstarError,
  listVersionBundles,
  omitUndefined,
  toIsoTime,
  versionEntryOf
} from '@instar/formats'
import type { ImageBuildContext } from '@instar/images'
import type { RestorePreview } from '@instar/node'
import type { GarbageCollectionReport, GarbageItem } from '@instar/node/control'
import { Option } from 'commander'
import { buildClass } from '../authoring/build-class.js'
import { buildGeneratedModuleBundle } from '../authoring/program-folder.js'
import {
  buildProgramBundles,
  classifySourceArgument,
  withImageWorkspace,
  type SourceArgument
} from '../authoring/program-images.js'
import { uploadBundles } from '../authoring/upload-bundles.js'
import type { CliCommand } from '../command.js'
import { withControlClient } from '../control/connect.js'
import type { ControlClient } from '../control/control-client.js'
import { drivers } from '../drivers.js'
import { isFolder } from '../files.js'
import type { Io } from '../io.js'
import { confirm, type ConfirmOptions } from '../options/confirm.js'
import {
  addDryRunOption,
  type DryRunOptions,
  type PeerCommandOptions,
  resolveDataDirectory
} from '../options/global.js'
import { addInstallOptions, installOnlyFlags } from '../options/install.js'
import { runAsPeerUser } from '../options/installed-peer.js'
import type { OutputLines } from '../output/lines.js'
import { fetchVerifiedTrust } from '../trust/fetch-trust.js'
import {
  acceptManuallyRestoredFolder,
  addPeerBackupCommand,
  type RestoreCommandOptions,
  runRestoreFromBackup
} from './peer-backup.js'

export function addPeerCommands(peer: CliCommand): void {
  for (const add of [addPeerStop, addGc, addPeerAddBundle, addPeerBackupCommand, addPeerRestore, addPeerReset])
    add(peer)
}

const progressEveryMs = 5000

function addPeerStop(peer: CliCommand): void {
  const command = peer
    .command('stop')
    .summary('stop a running peer')
    .description(
      'Stops a running peer and waits until its process has ended. Calls in progress finish first. At its next start, the peer continues with the same state.'
    )
    .examples('instar peer stop --data ./one')
    .run(async (io, options: PeerCommandOptions) => {
      const startMs = io.now()
      const progress = setInterval(() => {
        io.line(
          `The peer is still stopping after ${formatDuration(io.now() - startMs)}, because calls are running, or a new release may be migrating.`
        )
      }, progressEveryMs)
      try {
        await withControlClient(options, io, client => client.stop())
      } catch (cause) {
        if (!(cause instanceof InstarError) || cause.code !== 'Timeout') throw cause
        const directory = resolveDataDirectory(options, io)
        const message = `The peer in ${directory} has not stopped within ${formatDuration(options.timeout)}. It continues to stop: wait longer with --timeout, because a program may still be migrating or saving its data.`
        throw new InstarError('Timeout', message, { detail: { directory }, cause })
      } finally {
        clearInterval(progress)
      }
      io.result({ stopped: true }, () => 'The peer has stopped.')
    })
  command.timeout('2m')
}

function addGc(peer: CliCommand): void {
  const command = peer
    .command('gc')
    .summary('delete unused code and old states')
    .description(
      'Frees disk space immediately, and lists what is kept and why. A running peer also cleans up by itself every ten minutes, but that automatic cleanup deletes only data that has been unused for a day. The command deletes three things: code that no upgrade or rollback needs, old states that exceed the limits of the policy rule "old-states", and files left by killed processes. The command keeps files from the last hour, because they may belong to an upgrade that is being published. To delete more old states, first lower the limits with instar peer policy old-states.'
    )
    .withoutGlobals('--timeout')
    .examples('instar peer gc --dry-run --data ./one', 'instar peer gc --json | jq "[.removed[].bytes] | add"')
    .run(async (io, options: PeerCommandOptions & DryRunOptions) => {
      const dryRun = options.dryRun === true
      // The command has no timeout, because deleting unused files can take long on a slow disk. Ctrl-C ends the command, but the peer
      // continues to delete the files.
      const report = await withControlClient(options, io, client => client.collectGarbage({ dryRun }), 'endless')
      io.result(report, () => formatGarbageReport(report))
      const { length } = report.failed
      if (length > 0)
        throw new InstarError(
          'DataDirectoryDamaged',
          `${formatCount(length, 'unused item')} could not be deleted. The peer retries at its next cleanup.`
        )
    })
  addDryRunOption(command)
}

function formatGarbageReport({ dryRun, removed, later, kept, failed }: GarbageCollectionReport): OutputLines {
  const total = formatSize(removed.reduce((sum, each) => sum + each.bytes, 0))
  const isNothing = removed.length === 0 && failed.length === 0
  return [
    ...(isNothing ? ['There is nothing to delete.'] : []),
    ...formatGarbageSection(dryRun ? `Would delete ${total}:` : `Deleted ${total}:`, removed),
    ...formatGarbageSection('Could not be deleted:', failed),
    ...formatGarbageSection('Unused, but too new to delete:', later, each => `; can be deleted from ${each.from}`),
    ...formatGarbageSection('Kept:', kept)
  ]
}

function formatGarbageSection<Of extends GarbageItem>(
  title: string,
  all: readonly Of[],
  end: (each: Of) => string = () => ''
): string[] {
  if (all.length === 0) return []
  return [
    title,
    ...all.map(each => `  ${formatGarbageName(each)}, ${formatSize(each.bytes)}: ${each.because}${end(each)}`)
  ]
}

function formatGarbageName({ kind, name }: GarbageItem): string {
  if (kind === 'bundle' && /^[0-9a-f]{64}$/.test(name)) return `bundle ${name.slice(0, 12)}…`
  return kind === 'state' && name.startsWith('version') ? `state of ${name}` : name
}

function addPeerRestore(peer: CliCommand): void {
  const command = peer
    .command('restore')
    .summary('restore a backup, or the state from before an upgrade')
    .description(
      'With a file of instar peer backup, the command restores that peer into an empty data directory, or over the same stopped peer. It checks the whole file first, and moves the old files aside. If it is interrupted, run it again.\n\nGive a version as a last resort if an upgrade has damaged the state of a stopped peer. The peer keeps its old state for a while after an upgrade (see the policy rule "old-states"). This command restores that old state. All changes made since the upgrade are LOST. The command shows the time of the old state and asks for confirmation. The command also keeps the current state, so that you can undo the restore. The peer then runs the old version and does not upgrade until you run instar resume --local.'
    )
    .argument('[file-or-version]', 'what to restore (if omitted, the command only lists the available states)')
    .addOption(
      new Option('--as-is', 'accept a data folder that you have restored or emptied yourself').conflicts('queuedCalls')
    )
    .addOption(
      new Option('--queued-calls <action>', 'for calls that the peer may have sent after the backup').choices([
        'send',
        'drop'
      ])
    )
    .yesOption()
    .onlyWith('--install', installOnlyFlags)
    .notWith('--install', ['--dry-run', '--as-is'])
    .addHelpText(
      'after',
      '\nExample:\n  $ instar peer stop --data ./one\n  $ instar peer restore 1 --data ./one\n  $ instar peer restore /backup/peer.tar.gz'
    )
    .run(async (io, text: string | undefined, options: RestoreCommandOptions) => {
      if (options.asIs === true) return acceptManuallyRestoredFolder(io, text, options)
      if (text !== undefined && !/^\d+$/.test(text)) return runRestoreFromBackup(io, text, options)
      command.refuseOptions(['--queued-calls', '--install'], 'without the file of a backup')
      if (text === undefined) command.refuseOptions(['--yes'], 'without a file or a version to restore')
      const dataDirectory = resolveDataDirectory(options, io)
      const version = text === undefined ? undefined : Number(text)
      if (version !== undefined && (!Number.isSafeInteger(version) || version < 1))
        throw new InstarError('BadInput', `${text} is not a version.`)
      const { restorePeer } = await import('@instar/node')
      const confirmRestore = (offer: RestorePreview) =>
        confirm(`${describeRestoreLoss(offer)} Restore the state of version ${offer.version}?`, options, io)
      const { offer, done } = await runAsPeerUser(dataDirectory, () =>
        restorePeer({
          drivers,
          dataDirectory,
          version,
          now: io.now,
          ...omitUndefined({ confirm: version === undefined ? undefined : confirmRestore })
        })
      )
      if (!done) {
        io.result({ ...offer, restored: false }, () => [
          `${offer.peer} runs version ${offer.running}. Available states:`,
          ...offer.states.map(each => `  version ${each.version}, from ${toIsoTime(each.sinceMs)}`),
          `To restore version ${offer.version}: instar peer restore ${offer.version}. ${describeRestoreLoss(offer)}`
        ])
        return
      }
      io.result(
        { ...offer, restored: true },
        () =>
          `Restored the state of version ${offer.version} from ${toIsoTime(offer.sinceMs)} at ${offer.peer}. The peer will run version ${offer.version} and will not upgrade until you run instar resume --local. To undo the restore: instar peer restore ${offer.running}.`
      )
    })
  addDryRunOption(addInstallOptions(command))
}

function describeRestoreLoss({ running, version, sinceMs, coverage }: RestorePreview): string {
  const covered = coverage === undefined ? '' : ` The restore ${coverage}.`
  const back = running > version ? ` The peer goes from version ${running} back to ${version}.` : ''
  return `All calls that this peer has served since ${toIsoTime(sinceMs)} will be LOST.${back}${covered} Calls that it has sent to other peers are not undone, and may be sent again. Peers that have retired version ${version} will refuse its calls.`
}

function addPeerReset(peer: CliCommand): void {
  const command = peer
    .command('reset')
    .summary('reset a stopped peer to its initial state')
    .description(
      'Use this if a peer has the status "diverged": the peer has committed an upgrade that the network has rejected. Also use it if the state and the journal of a peer contradict each other. At its next start, the peer joins the network like a new one, and its service starts from the initial state. The command deletes nothing: it moves the old state and journal to another folder in the data directory. The peer keeps its identity, trust documents, bundles, audit log, channel, holds, and the rules "ask", "highest-version" and "keep-out". It loses the other rules from "instar peer policy" and its public access. It also stops using an adopted folder, whose files stay where they are.'
    )
    .yesOption()
    .withoutGlobals('--timeout')
    .addHelpText('after', '\nExample:\n  $ instar peer stop --data ./one\n  $ instar peer reset --data ./one')
    .run(async (io, options: PeerCommandOptions & ConfirmOptions) => {
      const dataDirectory = resolveDataDirectory(options, io)
      const question = `The object of this peer will start again with its initial state. Reset the peer in ${dataDirectory}?`
      if (!(await confirm(question, options, io))) {
        io.result(
          { dryRun: true, dataDirectory },
          () => `Would move the state and the journal in ${dataDirectory} to another folder.`
        )
        return
      }
      const { resetPeer } = await import('@instar/node')
      const reset = await runAsPeerUser(dataDirectory, () => resetPeer({ dataDirectory, drivers, now: io.now }))
      const { peer, aside, moved, adopted, closed, joinsAsNewcomer } = reset
      const next = joinsAsNewcomer
        ? 'At its next start, the peer connects to another one and joins the network again'
        : 'The peer knows no other peer. Unless you start it with --set bootstrap=<multiaddr>, it begins at version 1'
      io.result(reset, () => [
        moved.length === 0
          ? `There was neither a state nor a journal. ${next}.`
          : `Moved the ${moved.join(' and the ')} of ${peer} to ${aside}. ${next}.`,
        adopted === undefined
          ? []
          : `The files in ${adopted} stay there, and the service starts without them. To use them again, run instar join with --adopt.`,
        closed.length === 0
          ? []
          : `The service has lost its logins, so the peer removes ${closed.join(' and ')}. Set up the logins before you allow public access again.`
      ])
    })
  addDryRunOption(command)
}

function addPeerAddBundle(peer: CliCommand): void {
  const command = peer
    .command('add-bundle')
    .argument(
      '<path>',
      "a module, a program's folder, .tar.gz, image or compose file, or the --out folder of a release"
    )
    .summary('give a peer the code of a published version')
    .description(
      'Use this if a peer needs code that no other peer has any more: that of an old version, or of a version whose files are damaged. The peer accepts only code that a signed version names, so you need no keys. Other peers can then fetch the code from this one. A module must have the same file name, source and dependencies as at its release, and needs the same release of Instar. The --out folder of instar release keeps the built modules, but not the files of programs.'
    )
    .examples('instar peer add-bundle ./gitea-1.25.4', 'instar peer add-bundle ./v2.ts')
    .run(addBundle)
  addDryRunOption(command)
}

async function addBundle(io: Io, path: string, options: PeerCommandOptions & DryRunOptions): Promise<void> {
  const { log } = await withControlClient(options, io, client => fetchVerifiedTrust(client, io.now()))
  const dryRun = options.dryRun === true
  await withImageWorkspace(io, async workplace => {
    const folder = await prepareBundlesFolder(await classifySourceArgument(path, io.cwd), workplace)
    const bundles = (await readdir(folder)).flatMap(bundle => {
      const user = log.find(({ descriptor }) => listVersionBundles(descriptor).includes(bundle))
      return user === undefined ? [] : [{ bundle, version: user.version }]
    })
    if (bundles.length === 0)
      throw new InstarError(
        'BadInput',
        `${path} is not the code of any published version: give a program's released folder, a module under its original name, or the --out folder of the module's release.`
      )
    const ids = bundles.map(each => each.bundle)
    const upload = async (client: ControlClient): Promise<void> => {
      await uploadBundles(client, ids, folder, () => undefined)
      // The folder of a program lacks the generated module, which can be damaged too.
      if (
        bundles.some(({ version }) =>
          listVersionBundles(versionEntryOf(log, version).descriptor).includes(defaultModuleBundleId)
        )
      )
        await uploadRoutelessBundle(client, workplace.newPath())
    }
    if (!dryRun) await withControlClient(options, io, upload, 'endless')
    io.result({ dryRun, bundles }, () =>
      bundles.map(
        each => `${dryRun ? 'Would add' : 'Added'} the bundle ${each.bundle.slice(0, 12)}… of version ${each.version}.`
      )
    )
  })
}

async function uploadRoutelessBundle(client: ControlClient, scratch: string): Promise<void> {
  const { writeBundle } = await import('@instar/bundler')
  await mkdir(scratch)
  await writeBundle(join(scratch, defaultModuleBundleId), await buildGeneratedModuleBundle())
  await uploadBundles(client, [defaultModuleBundleId], scratch, () => undefined)
}

/**
 * Returns a folder that contains all bundles of a source, each in a subfolder named after its id. Bundles that must be built first are
 * written to a temporary folder.
 */
async function prepareBundlesFolder(source: SourceArgument, workplace: ImageBuildContext): Promise<string> {
  const { kind, path } = source
  if (existsSync(join(path, 'descriptor.json')) && isFolder(join(path, 'bundles'))) return join(path, 'bundles')
  const { writeBundle, writeProgramFiles } = await import('@instar/bundler')
  const scratch = workplace.newPath()
  await mkdir(scratch)
  const module = kind === 'module' ? await buildClass(path) : undefined
  if (module !== undefined) await writeBundle(join(scratch, module.built.bundle), module.built)
  const programs =
    module === undefined ? await buildProgramBundles(source, workplace) : (module.builtProgram?.bundles ?? [])
  for (const files of programs) await writeProgramFiles(join(scratch, files.bundle), files)
  return scratch
}
