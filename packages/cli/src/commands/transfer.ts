import { resolve } from 'node:path'
import { formatCount, InstarError, useAndClose } from '@instar/formats'
import { bundleStoreFolderOf } from '@instar/node/control'
import type { MirrorImportResult, MirrorTransferPeer } from '@instar/node/mirror'
import type { CliCommand } from '../command.js'
import { withControlClient } from '../control/connect.js'
import { CheckFailedError } from '../exit-code.js'
import type { Io } from '../io.js'
import {
  addDryRunOption,
  type DryRunOptions,
  type PeerCommandOptions,
  resolveDataDirectory
} from '../options/global.js'
import { runAsPeerUser } from '../options/installed-peer.js'
import { parseVersion } from '../options/values.js'
import type { OutputLines } from '../output/lines.js'

export function addTransferCommands(network: CliCommand): void {
  for (const add of [addExport, addImport]) add(network)
}

interface ExportOptions extends PeerCommandOptions, DryRunOptions {
  readonly mirror?: true
  readonly from?: number
  readonly bundles: boolean
}

function addExport(network: CliCommand): void {
  const command = network
    .command('export')
    .argument('<path>', 'the file to write, or the folder of the mirror; it may exist already')
    .summary('write the upgrades to one file or a mirror, for offline peers')
    .description(
      'Writes one tar file with the upgrades that the local peer knows, and with the status of other peers. A peer without a connection reads the file with instar network import. The local peer may be running or stopped. If it is stopped, its own status is missing from the file.\n\nWith --mirror, the command writes a static TUF repository that any web server can serve. Readers reject a file or a mirror whose timestamp has expired.'
    )
    .option('--mirror', 'write a folder for a web server')
    .option('--from <version>', 'leave out the code of earlier versions', parseVersion)
    .option('--no-bundles', 'leave out the code')
    .withoutGlobals('--timeout')
    .examples('instar network export network.tar --from 7', 'instar network export --mirror /srv/www/upgrades')
    .run(runExport)
  addDryRunOption(command)
}

async function runExport(io: Io, path: string, options: ExportOptions): Promise<void> {
  const { exportMirror, exportMirrorAsTar } = await import('@instar/node/mirror')
  const exported = await withRunningOrStoppedPeer(options, io, peer =>
    (options.mirror ? exportMirror : exportMirrorAsTar)({
      peer,
      path: resolve(io.cwd, path),
      nowMs: io.now(),
      bundles: options.bundles ? bundleStoreFolderOf(resolveDataDirectory(options, io)) : undefined,
      from: options.from,
      dryRun: options.dryRun === true
    })
  )
  io.result({ [options.mirror ? 'directory' : 'file']: path, ...exported }, () => [
    `${options.dryRun === true ? 'Would write' : 'Wrote'} ${path}: versions 1 to ${exported.to}, ${formatCount(exported.bundles.length, 'bundle')}.`,
    `Peers can import it until ${new Date(exported.freshUntilMs).toISOString()}. Export it again for a later import.`,
    ...exported.missingBundles.map(id => `It lacks the bundle ${id.slice(0, 16)}, because this peer does not have it.`)
  ])
}

type ImportOptions = PeerCommandOptions & DryRunOptions & { readonly bundles: boolean }

function addImport(network: CliCommand): void {
  const command = network
    .command('import')
    .argument('<source>', 'a file, or the folder or HTTP address of a mirror')
    .summary('read upgrades from a file or a mirror')
    .description(
      'Imports what instar network export wrote. The peer may be running or stopped. Imported data is verified as strictly as data from the network, and the peer keeps its newer documents. You can interrupt the command and run it again. It trusts the certificates of the system, and obeys HTTPS_PROXY, HTTP_PROXY and NO_PROXY.'
    )
    .option('--no-bundles', 'leave out the code')
    .withoutGlobals('--timeout')
    .examples('instar network import network.tar', 'instar network import https://upgrades.example.org/')
    .run(runImport)
  addDryRunOption(command)
}

async function runImport(io: Io, source: string, options: ImportOptions): Promise<void> {
  const { importMirror, openMirror } = await import('@instar/node/mirror')
  const dryRun = options.dryRun === true
  const changes = await withRunningOrStoppedPeer(options, io, peer =>
    importMirror({
      peer,
      mirror: openMirror(source, { cwd: io.cwd, env: io.env }),
      nowMs: io.now(),
      withBundles: options.bundles,
      dryRun,
      onStep: step => io.line(`  ${step}`)
    })
  )
  io.result({ source, ...changes }, () => formatImportResult(changes, dryRun))
  assertSomethingImported(changes)
}

/**
 * Checks that an import has had an effect.
 * @throws CheckFailedError if the source has new documents, but the peer has accepted no document and no bundle
 */
function assertSomethingImported({ documents, unused, bundles }: MirrorImportResult): void {
  if (unused > 0 && documents + bundles.length === 0)
    throw new CheckFailedError(
      'Nothing was imported, because the peer cannot verify the new documents: export them again.'
    )
}

function formatImportResult(
  { documents, known, unused, heard, bundles, missingBundles }: MirrorImportResult,
  dryRun = false
): OutputLines {
  const verb = dryRun ? 'would accept' : 'accepted'
  return [
    `The peer ${verb} ${formatCount(documents, 'new document')}. It knew ${known} already.`,
    ...(unused === 0
      ? []
      : [`It ignored ${formatCount(unused, 'document')} that it cannot verify with its trusted documents.`]),
    ...(heard === 0 ? [] : [`It received announcements of ${formatCount(heard, 'peer')}.`]),
    ...(bundles.length === 0
      ? []
      : [`It ${dryRun ? 'would receive' : 'received'} ${formatCount(bundles.length, 'bundle')}.`]),
    ...missingBundles.map(
      id => `The bundle ${id.slice(0, 16)} is missing. If the peer needs the bundle, it fetches it from other peers.`
    )
  ]
}

/**
 * Runs an operation with a peer, whether it is running or not. If it is running, the operation uses its control API. Otherwise it uses the
 * data directory.
 */
async function withRunningOrStoppedPeer<T>(
  options: PeerCommandOptions,
  io: Io,
  operation: (peer: MirrorTransferPeer) => Promise<T>
): Promise<T> {
  const asked = { done: false }
  try {
    return await withControlClient(
      options,
      io,
      async client => {
        const { network } = await client.status()
        asked.done = true
        return operation({ network, ...client })
      },
      'endless'
    )
  } catch (thrown) {
    if (asked.done || !(thrown instanceof InstarError) || thrown.code !== 'PeerNotRunning') throw thrown
  }
  const { openStoppedPeer } = await import('@instar/node/mirror')
  const directory = resolveDataDirectory(options, io)
  return runAsPeerUser(directory, async () => useAndClose(await openStoppedPeer(directory), operation))
}
