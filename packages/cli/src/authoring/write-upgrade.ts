import { join, resolve } from 'node:path'
import { bundleBytes, encodeDescriptor, encodeManifest, type Descriptor } from '@instar/core'
import type { PeerStatus } from '@instar/node/control'
import { withPeer } from '../control/connect.js'
import type { Io } from '../io.js'
import { dataDirectoryOf } from '../options/data-directory.js'
import type { RepairOptions } from '../options/repair.js'
import type { UpgradeOptions } from '../options/upgrade.js'
import { buildSchedule } from './build-schedule.js'
import { buildUpgrade, type BuiltUpgrade } from './build-upgrade.js'
import { writeProposal } from './proposal-file.js'
import { readTrust } from './read-trust.js'
import { runningContracts } from './running-contracts.js'
import { functionsIn } from './schedule-code.js'
import { writeAtomically } from './write-atomically.js'

export interface BuildOptions extends UpgradeOptions, RepairOptions {
  readonly title: string
  readonly compatible?: true
}

/**
 * Builds an upgrade or a patch. Writes the proposal, the descriptor and the bundles to the folder of `--out`, and prints the next command.
 * A dry run writes nothing.
 */
export async function writeUpgrade(
  kind: 'upgrade' | 'patch',
  modules: readonly string[],
  options: BuildOptions,
  io: Io
): Promise<void> {
  const { trust, lowestServed } = await withPeer(options, io, async client => ({
    trust: await readTrust(client, io.now()),
    lowestServed: lowestServedOf(await client.wholeStatus())
  }))
  const entries = modules.map(module => resolve(io.cwd, module))
  const from = options.from?.map(each => ({ ...each, entry: resolve(io.cwd, each.entry) }))
  const contractOf = runningContracts(trust, dataDirectoryOf(options, io))
  const schedule = await buildSchedule(options.schedule, io)
  const built = await buildUpgrade({
    ...options,
    kind,
    schedule,
    from,
    contractOf,
    entries,
    trust,
    lowestServed,
    nowMs: io.now()
  })
  const out = resolve(io.cwd, options.out)
  const isDry = options.dryRun === true
  if (!isDry) await writeAll(out, built)
  const { descriptor, hints } = built
  const functions = functionsIn(descriptor)
  const bundles = [...descriptor.classes, ...functions, ...built.programFiles].map(each => each.bundle)
  io.result({ dryRun: isDry, version: descriptor.version, out, bundles, descriptor, hints }, () => [
    `Version ${descriptor.version}, ${descriptor.title}:`,
    ...descriptor.classes.flatMap(each => [`  ${classWords(each)}`, ...programLines(each, built)]),
    ...functions.map(({ entry, bundle }) => `  scheduling function ${entry}, bundle ${bundle.slice(0, 16)}`),
    ...hints.map(hint => io.style('yellow', `Note: ${hint}`)),
    '',
    isDry ? `Would write the upgrade to ${options.out}.` : `Wrote the upgrade to ${options.out}. To sign it:`,
    ...(isDry ? [] : [`  instar proposal sign ${join(options.out, 'proposal.json')} --keys <dir>`])
  ])
}

function lowestServedOf({ served, running, peers }: PeerStatus): number {
  const live = peers.filter(({ admitted, reachable }) => admitted && reachable)
  return live.reduce((lowest, each) => Math.min(lowest, each.served?.[0] ?? lowest), served?.[0] ?? running.version)
}

function classWords(each: Descriptor['classes'][number]): string {
  const isTwin = each.transform === 'mapping'
  const parts = [
    isTwin ? 'twin' : undefined,
    each.compatible ? 'compatible' : undefined,
    each.future === undefined || isTwin ? undefined : 'future object',
    each.past === undefined || isTwin ? undefined : 'past object',
    each.transform === 'none' || isTwin ? undefined : 'transform'
  ].filter(part => part !== undefined)
  const from = each.oldClass === undefined ? 'new class' : `${each.oldClass} →`
  const start = each.from === undefined ? '' : ` from version ${each.from}`
  return `${from} ${each.newClass}${start} (${parts.join(', ') || 'code only'}), bundle ${each.bundle.slice(0, 16)}`
}

function programLines({ program }: Descriptor['classes'][number], { programFiles }: BuiltUpgrade): readonly string[] {
  return Object.entries(program?.files ?? {}).flatMap(([platform, bundle]) => {
    const manifest = programFiles.find(each => each.bundle === bundle)?.manifest
    if (manifest === undefined) return []
    const size = `${manifest.files.length} file(s), ${bundleBytes(manifest).toLocaleString('en')} bytes`
    return `    program for ${platform === 'any' ? 'any platform' : platform}: ${size}, bundle ${bundle.slice(0, 16)}`
  })
}

async function writeAll(out: string, { proposal, descriptor, bundles, programFiles }: BuiltUpgrade): Promise<void> {
  const { writeBundle, writeProgramFiles } = await import('@instar/bundler')
  for (const { bundle, manifest, files } of bundles)
    await writeBundle(join(out, 'bundles', bundle), { manifestBytes: encodeManifest(manifest), files })
  for (const files of programFiles) await writeProgramFiles(join(out, 'bundles', files.bundle), files)
  await writeAtomically(join(out, 'descriptor.json'), encodeDescriptor(descriptor))
  await writeProposal(join(out, 'proposal.json'), proposal)
}
