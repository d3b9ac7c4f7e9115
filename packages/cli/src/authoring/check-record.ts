import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { extname, join, resolve } from 'node:path'
import { maybeParseJson, type Descriptor } from '@instar/formats'
import { writeAtomically } from '../files.js'
import { defaultProposalFolder } from '../options/upgrade.js'

/**
 * The result of `instar upgrade check` for one bundle. It is stored next to the proposal, in a file named after the bundle id. Signers see
 * a warning if the record is missing. The record is unsigned, so it does not prove that the check ran.
 */
export interface UpgradeCheckRecord {
  readonly format: 1
  readonly bundle: string
  /** The bundle of the version before it in the check. Absent in the records of Instar 0.5.0. */
  readonly oldBundle?: string | undefined
  /** True if the check found no failure. Meaningless if it ran no test cases (`histories` is 0). */
  readonly passed: boolean
  readonly specified: boolean
  readonly seed: number
  readonly histories: number
  /** The number of histories that the check of a release runs at most for this contract. Absent in the records of Instar 0.6.0. */
  readonly releaseHistories?: number
  /** Messages that list the versions, methods and commands that the check did not cover. */
  readonly gaps?: readonly string[]
  readonly instar: string
  readonly checkedAt: string
}

type CheckSummary = { readonly text: string; readonly isWarning: boolean }

const warning = (text: string): CheckSummary => ({ text, isWarning: true })

function checkRecordPath(out: string, bundle: string): string {
  return join(out, 'checks', `${bundle}.json`)
}

/** Writes the result of a check. @param out the folder of the proposal */
export async function writeCheckRecord(out: string, record: UpgradeCheckRecord): Promise<void> {
  await writeAtomically(checkRecordPath(out, record.bundle), `${JSON.stringify(record, undefined, 2)}\n`)
}

async function readCheckRecord(out: string, bundle: string): Promise<UpgradeCheckRecord | undefined> {
  // A damaged record counts as missing, because the only consequence is a warning.
  const text = await readFile(checkRecordPath(out, bundle), 'utf8').catch(() => '')
  const record = maybeParseJson(text) as Partial<UpgradeCheckRecord> | null | undefined

  return record?.format === 1 && record.bundle === bundle ? (record as UpgradeCheckRecord) : undefined
}

/**
 * Returns the newest record of `instar upgrade check` for a bundle. It searches `folder` and also the default proposal folder, because an
 * author may pass `--out` to the build but not to the check.
 */
async function findCheckRecord(bundle: string, folder: string, cwd: string): Promise<UpgradeCheckRecord | undefined> {
  const beside = await readCheckRecord(folder, bundle)
  const other = await readCheckRecord(resolve(cwd, defaultProposalFolder), bundle)
  return beside === undefined || (other !== undefined && other.checkedAt > beside.checkedAt) ? other : beside
}

/** Returns the number of histories that the upgrade between two bundles has passed in its newest check. Returns 0 unless that check was longer than the check of a release. */
export async function countPassedHistories(
  oldBundle: string,
  bundle: string,
  folder: string,
  cwd: string
): Promise<number> {
  const record = await findCheckRecord(bundle, folder, cwd)
  if (record?.passed !== true || record.oldBundle !== oldBundle) return 0
  return record.histories > (record.releaseHistories ?? Infinity) ? record.histories : 0
}

/** Copies each class's newest result of `instar upgrade check` into the folder of the proposal, so that the signers receive the results. */
export async function copyCheckRecords({ classes }: Descriptor, folder: string, cwd: string): Promise<void> {
  for (const { bundle } of classes) {
    const record = await findCheckRecord(bundle, folder, cwd)
    if (record !== undefined) await writeCheckRecord(folder, record)
  }
}

function describeCheckRecord(className: string, record: UpgradeCheckRecord | undefined): CheckSummary {
  if (record === undefined)
    return warning(`There is no record that the upgrade to ${className} was checked (instar upgrade check).`)
  const { histories, seed, instar, checkedAt, passed, specified } = record
  const by = `${histories} histories, seed ${seed}, Instar ${instar}, ${checkedAt}`
  if (!passed)
    return warning(
      `The check of the upgrade to ${className} failed (${by}). To see the failure, run instar upgrade check with --seed ${seed}.`
    )
  if (!(histories > 0))
    return warning(`The upgrade to ${className} was not checked, because its check ran no history (${by}).`)
  // The record file is untrusted, so `gaps` may not be a list of strings.
  const gaps = [record.gaps].flat().filter(each => typeof each === 'string')
  const outcome = specified
    ? `According to the author, the upgrade to ${className} passed its check (${by}).`
    : `The upgrade to ${className} was checked without a specification, so the check was incomplete (${by}).`
  return { text: [outcome, ...gaps].join(' '), isWarning: !specified || gaps.length > 0 }
}

/**
 * Reports for each upgraded class whether `instar upgrade check` has tested it. Skips new classes. @param folder the folder of the proposal
 */
export function describeUpgradeCheckResults(
  { classes }: Descriptor,
  folder: string,
  cwd: string
): Promise<readonly CheckSummary[]> {
  const changed = classes.filter(each => each.oldClass !== undefined)
  return Promise.all(
    changed.map(async ({ newClass, program, bundle }) =>
      program === undefined
        ? describeCheckRecord(newClass, await findCheckRecord(bundle, folder, cwd))
        : warning(`${newClass} is a program, which instar upgrade check cannot test: ask the author how it was tested.`)
    )
  )
}

/** Returns a sentence for each class whose code has failed its check. */
export async function describeFailedChecks({ classes }: Descriptor, folder: string, cwd: string): Promise<string[]> {
  const sentences = new Set<string>()
  for (const { newClass, bundle } of classes) {
    const record = await findCheckRecord(bundle, folder, cwd)
    if (record !== undefined && !record.passed) sentences.add(describeCheckRecord(newClass, record).text)
  }
  return [...sentences]
}

/** Returns the path of `<module>.specification.ts`, which says how to check a module, if that file exists. */
export function findAdjacentSpecification(entry: string): string | undefined {
  const stem = entry.slice(0, -extname(entry).length)
  return ['.ts', '.mts', '.js', '.mjs'].map(end => `${stem}.specification${end}`).find(existsSync)
}
