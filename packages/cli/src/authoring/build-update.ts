import { readFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import type { ProgramFiles } from '@instar/bundler'
import {
  appendVersion,
  InstarError,
  isLaterRelease,
  messageOf,
  requiredSoakMs,
  stripFullStop,
  versionEntryOf,
  withMinimumInstarVersion
} from '@instar/formats'
import { acceptHarms, listScheduleHarms } from '@instar/planner'
import type { Io } from '../io.js'
import type { UpgradeOptions } from '../options/upgrade.js'
import { buildSchedule, validateScheduleFeasibility } from './build-schedule.js'
import { createProposalFromDraft, type AuthoringContext, type ProposedUpgrade } from './build-upgrade.js'

/**
 * Builds the next version as an update of Instar. Runs no code from the archives, and writes no files.
 *
 * @param paths the archives of `npm run pack server`, one for each platform
 * @throws InstarError BadInput, BundleBuildFailed
 */
export async function buildInstarUpdate(
  paths: readonly string[],
  { trust, log, status }: AuthoringContext,
  options: UpgradeOptions & { readonly title?: string },
  io: Io
): Promise<ProposedUpgrade> {
  const { effectiveAdmissionRules, buildNextDescriptorHeader } = await import('@instar/signer/internal')
  const archives: InstarArchive[] = []
  for (const path of paths) archives.push(await loadArchive(resolve(io.cwd, path)))
  const release = archives[0]?.release ?? ''
  const files = Object.fromEntries(archives.map(each => [each.platform, each.bundle]))
  if (archives.some(each => each.release !== release) || Object.keys(files).length < archives.length)
    throw new InstarError(
      'BadInput',
      `The archives contain ${archives.map(each => `${each.release} for ${each.platform}`).join(', ')}: name one release, and each platform once.`
    )
  const { strategy } = await buildSchedule(options.schedule, io)
  const [nowMs, trusted] = [io.now(), trust.trusted.state]
  const schedule = {
    strategy,
    deadline: new Date(nowMs + options.deadline).toISOString(),
    deadlineSpreadMs: options.deadlineSpread
  }
  const stableMs = Math.max(options.stable, requiredSoakMs(strategy))
  const descriptor = withMinimumInstarVersion({
    format: 1,
    ...buildNextDescriptorHeader(trusted),
    title: options.title ?? `Instar ${release}`,
    notes: options.notes,
    createdAt: new Date(nowMs).toISOString(),
    // Give this update the same minimum release of Instar as version 1. Peers that do not install the update can then still advance to
    // later versions.
    runtime: versionEntryOf(log, 1).descriptor.runtime,
    supersedes: [],
    instar: { release, files, schedule, stableMs },
    classes: []
  })
  const problem = validateScheduleFeasibility(schedule, {
    nowMs,
    stableMs,
    classes: [],
    groups: [...effectiveAdmissionRules(trusted).groups.values()]
  })
  if (problem !== undefined) throw new InstarError('BadInput', problem)
  const peers = [...(status.joined ? [status] : []), ...status.peers.filter(each => each.admitted)]
  if (peers.length > 0 && peers.every(({ instar }) => isLaterRelease(instar, release)))
    throw new InstarError(
      'BadInput',
      `All members run a later release than Instar ${release}, and peers never downgrade Instar: pack a release with a higher number.`
    )
  const hints = archives.flatMap(each => warnOfNodeVersionChange(log, status.node, each.node))
  const draft = {
    descriptor,
    log: appendVersion(log, descriptor),
    modules: [],
    bundles: [],
    programFiles: archives,
    hints
  }
  return createProposalFromDraft(acceptHarms(draft, listScheduleHarms(draft.log, status), options.accept), trust)
}

/** Names a change of Node that programs would get. */
export function warnOfNodeVersionChange(log: AuthoringContext['log'], from: string, to: string): string[] {
  // Search all versions, because members may still run any earlier one.
  const users = log.flatMap(each => each.descriptor.classes).filter(each => JSON.stringify(each).includes('{node}'))
  if (users.length === 0 || from === to) return []
  return [
    `This update changes Node from ${from} to ${to}, and ${users.at(-1)?.newClass} uses {node}. Peers take no snapshot for that, and another SQLite can miss rows: try the program on a copy of its data first.`
  ]
}

type InstarArchive = ProgramFiles & { readonly release: string; readonly platform: string; readonly node: string }

async function loadArchive(source: string): Promise<InstarArchive> {
  const { readProgramFiles, withReleaseFolder } = await import('@instar/bundler')
  return withReleaseFolder(source, async folder => {
    const files = await readProgramFiles(folder)
    const paths = files.manifest.files.map(each => each.path)
    const [platform] = paths.flatMap(path => /^node_modules\/node-(\w+-\w+)\/bin\/node$/.exec(path)?.[1] ?? [])
    if (platform === undefined || !paths.includes('bin/instar'))
      throw new Error('it lacks its own Node or the file bin/instar')
    const versionOf = async (path: string) =>
      (JSON.parse(await readFile(join(folder, path, 'package.json'), 'utf8')) as { version: string }).version
    const node = await versionOf(`node_modules/node-${platform}`)
    return { ...files, source, platform, release: await versionOf('packages/cli'), node }
  }).catch((cause: unknown) => {
    const message = `${source} is not an archive of Instar (${stripFullStop(messageOf(cause))}): make one with npm run pack server.`
    throw new InstarError('BadInput', message, { cause })
  })
}
