// Compares a release with the code that it replaces, as a diff of methods, collections, fields, stored data, options and files.

import {
  assetIndexPath,
  classesAtVersion,
  formatNameList,
  ignoreErrorCode,
  sourceVersionOf,
  upgradeSharesState,
  type ClassUpgrade
} from '@instar/formats'
import type { ContractDiffLine } from '@instar/simulator-runtime/derive'
import {
  generatedProgramClassName,
  listLiveRollOutParticipants,
  listProgramSettingChanges,
  type BuiltClass,
  type PlannerContext,
  type ReleaseDraft
} from '@instar/planner'
import type { CommandOutput, Io } from '../io.js'
import type { PeerCommandOptions } from '../options/global.js'
import type { OutputLines } from '../output/lines.js'
import { buildsPublishedModule, describeOldSourcesOrigin } from '../project/old-sources.js'
import { computeProgramFileChanges, formatProgramFileChanges, type ProgramFileChanges } from './file-changes.js'

/** What a release changes. */
export interface ReleaseChanges {
  readonly diffs: readonly ClassDiff[]
  readonly files: readonly ProgramFileChanges[]
  readonly oldSources: readonly BundledOldSources[]
  /** Sentences about what the changes lose or end, beyond what the descriptor says. */
  readonly risks: readonly string[]
}

/** Sources of an old version that a release bundles. */
interface BundledOldSources {
  /** Where they come from, such as `commit 3f9a2c1b04de`. */
  readonly origin: string
  readonly from: number
  /** Whether they build the bundle of version `from`. Absent in a patch, whose old sources belong to the upgrade that it corrects. */
  readonly buildsBundle?: boolean
}

/** The diff of one class, or of Instar itself, for the peers that run one version. */
interface ClassDiff {
  readonly name: string
  readonly from?: number
  readonly lines: readonly ContractDiffLine[]
}

const toLine = (text: string): ContractDiffLine => ({ text, methods: [], stored: [] })

/** Compares a release with the versions from which it upgrades, and a program also with the older versions that live peers run. */
export async function computeReleaseChanges(
  draft: ReleaseDraft,
  { published, status }: PlannerContext,
  options: PeerCommandOptions,
  io: Io
): Promise<ReleaseChanges> {
  const { descriptor, log, modules } = draft
  const { version, classes, instar } = descriptor
  const liveVersions = [...new Set(listLiveRollOutParticipants(log, status, version).map(each => each.running))]
  // A revert upgrades from the version whose code it restores, and from later ones.
  const restoredVersion = Math.min(...classes.map(each => sourceVersionOf(each, version)))
  const diffs: ClassDiff[] = instar ? [{ name: 'Instar', lines: [toLine(`~ Instar becomes ${instar.release}`)] }] : []
  const [oldSources, risks]: [BundledOldSources[], string[]] = [[], []]
  for (const [i, upgrade] of classes.entries()) {
    const { oldClass, newClass: name } = upgrade
    const module = modules[i] as BuiltClass
    if (oldClass === undefined) {
      diffs.push({ name, lines: [toLine(`+ class ${name}, for peers that start with --class ${name}`)] })
      continue
    }
    const from = sourceVersionOf(upgrade, version)
    const oldAt = (at: number) => classesAtVersion(log, at).get(oldClass)
    // The diff of a program's folder needs no module, and inspecting one would start a process.
    const isFolder = upgrade.program !== undefined && oldAt(from)?.bundle === upgrade.bundle
    const before = isFolder ? undefined : await published.at(oldClass, from).catch(ignoreErrorCode('BundleUnavailable'))
    const lines = descriptor.reverts
      ? [toLine(`~ the code of version ${restoredVersion} runs again`)]
      : await diffClass(oldAt(from), upgrade, before, module)
    diffs.push({ name, from, lines })
    if (!upgrade.compatible) risks.push(...describeUnsignedRisks(module, upgrade, from))
    for (const folder of module.oldSources ?? []) {
      const compared = !upgradeSharesState(upgrade) && {
        buildsBundle: before !== undefined && (await buildsPublishedModule(folder, before.built))
      }
      oldSources.push({ origin: describeOldSourcesOrigin(folder), from, ...compared })
    }
  }
  for (const { className: name, from, lines } of listProgramSettingChanges(draft, status)) {
    const at = diffs.findIndex(each => each.name === name && each.from === from)
    diffs[at < 0 ? diffs.length : at] = { name, from, lines: [...(diffs[at]?.lines ?? []), ...lines.map(toLine)] }
  }
  return { diffs, files: await computeProgramFileChanges({ ...draft, liveVersions }, options, io), oldSources, risks }
}

async function diffClass(
  old: ClassUpgrade | undefined,
  upgrade: ClassUpgrade,
  before: BuiltClass | undefined,
  after: BuiltClass
): Promise<ContractDiffLine[]> {
  const { diffContracts, diffIndexes } = await import('@instar/bundler')
  const { oldClass, newClass, program, durability, bundle } = upgrade
  // A module that upgrades to the contract which the peers already have is released as a patch.
  const { oldContract = before?.facts.contract, diff } = upgradeSharesState(upgrade) ? {} : after.facts
  const collections = { old: before?.facts.collections ?? after.facts.oldCollections, new: after.facts.collections }
  // If the old code is lost, its collections are unknown.
  const types = before && { old: collections.old?.types, new: collections.new?.types }
  const lines = [
    ...(oldClass === newClass || oldClass === generatedProgramClassName
      ? []
      : [toLine(`~ class ${oldClass} becomes ${newClass}`)]),
    ...(diff ?? (oldContract === undefined ? [] : diffContracts(oldContract, after.facts.contract, types))),
    ...diffIndexes(collections.old, collections.new),
    ...[
      ...(before === undefined ? [] : diffOptions(before, after)),
      ...(program !== undefined || old?.durability === durability
        ? []
        : [`~ option durability: ${old?.durability} becomes ${durability}`])
    ].map(toLine)
  ]
  if (program !== undefined) return lines
  if (lines.length === 0 && old?.bundle === bundle) return [toLine('none: the code is the same')]
  return [
    ...(lines.length > 0 ? lines : [toLine('~ only the code; the contract stays as it is')]),
    ...(describeConversionInPlace(upgrade, after) ?? [describeStoredData(upgrade, after)]).map(toLine),
    // A patch rarely changes how data is stored, and the line above already warns its author.
    ...(hasUntypedData(after) && !(upgrade.compatible && upgradeSharesState(upgrade)) ? [toLine(untypedDataText)] : [])
  ]
}

const untypedDataText = '? Instar cannot protect types, hand-made keys or indexes in ctx.state: use collections'

function hasUntypedData({ facts }: BuiltClass): boolean {
  return facts.collections === undefined || facts.hasUntypedData === true
}

/** Says which collections a derived upgrade converts in place, and which make its rollback pause. */
function describeConversionInPlace({ transform, back }: ClassUpgrade, module: BuiltClass): string[] | undefined {
  const { inPlace, stored = [] } = module.facts
  if (inPlace === undefined || transform !== 'entries' || back === 'copy') return undefined
  const { converted, reversed, rebuildsUntyped } = inPlace
  const hasUntyped = rebuildsUntyped && (hasUntypedData(module) || stored.length > 0)
  const rebuilt = formatNameList([...reversed, ...(hasUntyped ? ['the data outside collections'] : [])])
  const lines = [
    ...(converted.length === 0 ? [] : [`~ stored data: Instar converts ${formatNameList(converted)} in place`]),
    ...(rebuilt === '' ? [] : [`~ stored data: Instar rebuilds ${rebuilt}, so a rollback pauses calls`])
  ]
  return lines.length > 0 ? lines : ['= stored data is not converted: no entry is rewritten']
}

function describeStoredData({ transform, back }: ClassUpgrade, module: BuiltClass): string {
  const { facts } = module
  if (transform === 'none' || (facts.stored?.length === 0 && facts.oldCollections === undefined))
    return hasUntypedData(module)
      ? '= stored data is not converted: the new code must read it as it is'
      : '= stored data is not converted: peers check that it fits the collections'
  if (transform === 'mapping') return '~ stored data: the twin keeps one copy for each version'
  if (facts.stored === undefined) return '~ stored data: your transform converts it'
  if (facts.oldCollections === undefined)
    return `~ stored data: Instar converts only ${formatNameList(facts.stored)}; other entries stay as they are`
  return `~ stored data: Instar rebuilds the whole state${back === 'transform' ? ', so a rollback pauses calls' : ''}`
}

function diffOptions(before: BuiltClass, after: BuiltClass): string[] {
  const [old, next] = [before.facts.options ?? {}, after.facts.options ?? {}]
  const format = (name: string, value: string) => `option ${name}${value === '' ? '' : `: ${value}`}`
  const assetsOf = ({ built }: BuiltClass) =>
    /"id":"(\w+)"/.exec(new TextDecoder().decode(built.files.get(assetIndexPath)))?.[1]
  return Object.keys({ ...old, ...next }).flatMap(name => {
    const [from, to] = [old[name], next[name]]
    if (from === undefined || to === undefined)
      return `${from === undefined ? '+' : '-'} ${format(name, from ?? to ?? '')}`
    if (from !== to) return `~ ${format(name, from)} becomes ${to}`
    return name === 'assets' && assetsOf(before) !== assetsOf(after)
      ? '~ option assets: the web page has other files'
      : []
  })
}

/** Describes the risks that only the module shows, because the descriptor has no field for them. */
function describeUnsignedRisks({ facts }: BuiltClass, { transform, back }: ClassUpgrade, from: number): string[] {
  const { refused = [], diff = [], stored } = facts
  const removed = diff.filter(each => each.text.startsWith('- field '))
  const names = (lines: readonly ContractDiffLine[]) =>
    formatNameList(lines.map(each => each.text.slice('- field '.length)))
  // With a reverse transform, the descriptor names the deleted fields.
  const deleted = back === 'transform' || stored === undefined ? [] : removed.filter(each => each.stored.length > 0)
  const unknown = stored === undefined && transform !== 'none' ? removed : []
  return [
    ...(deleted.length === 0 ? [] : [`The upgrade deletes the stored values of ${names(deleted)}.`]),
    ...(unknown.length === 0
      ? []
      : [`The upgrade may lose the stored values of ${names(unknown)}, unless your transform keeps them.`]),
    ...(refused.length === 0
      ? []
      : [`After its upgrade, a peer refuses calls of ${formatNameList(refused)} from callers of version ${from}.`])
  ]
}

const signColours = { '+': 'green', '-': 'red', '~': 'yellow' } as const
const placesMax = 5

/** Returns the diff of a release. Lines about types are grouped by the methods and the stored data that have these types. */
export function formatReleaseChanges({ diffs, files, oldSources }: ReleaseChanges, output: CommandOutput): OutputLines {
  const colour = (text: string): string => {
    const style = signColours[text.charAt(0) as keyof typeof signColours] as 'red' | undefined
    return style === undefined ? text : output.style(style, text)
  }
  const formatLines = (lines: readonly ContractDiffLine[]): string[] => {
    const groups = Map.groupBy(lines, describePlaces)
    return lines.flatMap(line => {
      const places = describePlaces(line)
      if (places === '') return colour(line.text)
      const same = groups.get(places) ?? []
      return same[0] === line ? [`In ${places}:`, ...same.map(each => `  ${colour(each.text)}`)] : []
    })
  }
  const distinct = Map.groupBy(
    diffs.filter(each => each.lines.length > 0),
    ({ name, lines }) => JSON.stringify([name, lines])
  )
  const hasHeadings = diffs.length > 1 && (distinct.size > 1 || [...distinct.values()].flat().length < diffs.length)
  return [
    [...distinct.values()].map(same => {
      const [{ name, lines }] = same as [ClassDiff]
      const versions = same.flatMap(each => each.from ?? []).join(' or ')
      const heading = `${name}${versions === '' ? '' : `, at peers with version ${versions}`}:`
      return hasHeadings ? [heading, formatLines(lines).map(line => `  ${line}`)] : formatLines(lines)
    }),
    formatProgramFileChanges(files, output),
    oldSources
      .filter(each => each.buildsBundle !== false)
      .map(
        ({ origin, from, buildsBundle }) =>
          `Old sources: ${origin}${buildsBundle ? `, which builds the bundle of version ${from}` : ''}.`
      )
  ]
}

function describePlaces({ methods, stored }: ContractDiffLine): string {
  return [
    ...(methods.length === 0
      ? []
      : [`the ${methods.length === 1 ? 'method' : 'methods'} ${formatNameList(methods, placesMax)}`]),
    ...(stored.length === 0 ? [] : [`the stored ${formatNameList(stored, placesMax)}`])
  ].join(', and ')
}
