import * as z from 'zod'
import { className } from './fields.js'

/** The most steps that one list of a release can name. */
export const stepsMax = 1000

/** The form of a step's file name. */
const stepFilePattern = /^[A-Za-z0-9][\w.+-]{0,119}$/

const fileName = z.string().regex(stepFilePattern)
const stepName = z.union([fileName, z.string().regex(/^version [1-9]\d{0,6}$/)])

/** What a release says about the steps of one program. It holds for all class upgrades to that program. */
export const stepsSchema = z.strictObject({
  className,
  /** The steps in the folder `migrations`, each with the start of its file's hash. The release needs them. */
  files: z.record(fileName, z.string().regex(/^[0-9a-f]{8}$/)),
  /** The steps that the release needs, although their files are gone. */
  gone: z.array(stepName).max(stepsMax),
  /** The steps that the release reads, but does not need. */
  accepted: z.array(stepName).max(stepsMax),
  /** The answers of `--had`: for a file, the earlier name under which data records it. */
  had: z.record(fileName, stepName)
})

/** The steps that a release needs and reads. */
export type Steps = Readonly<Omit<z.infer<typeof stepsSchema>, 'className'>>

/** Returns the step for a migration that Instar 0.3.0 has published. All data has had the step of version 1. */
export function stepOfVersion(version: number): string {
  return `version ${version}`
}

/** Whether a step is a file, and not the result of {@link stepOfVersion}. */
export function isStepFile(name: string): boolean {
  return stepFilePattern.test(name)
}

/** Returns the name under which data records a step. */
export function recordedName({ had }: Pick<Steps, 'had'>, name: string): string {
  return (Object.hasOwn(had, name) ? had[name] : undefined) ?? name
}

/** Returns the steps that a release needs, in their order. */
export function neededSteps({ files, gone }: Steps): string[] {
  return sortSteps([...Object.keys(files), ...gone])
}

/** Returns the record of new data for a release. Each peer that runs the release has at least these steps. */
export function leastRecord(steps: Steps): string[] {
  return sortSteps(neededSteps(steps).map(each => recordedName(steps, each))).filter(each => each !== stepOfVersion(1))
}

/** Returns the recorded steps on which a release may start. */
export function readableSteps(steps: Steps): string[] {
  return [...leastRecord(steps), ...steps.accepted]
}

/** Returns the needed steps that data with this record lacks, in their order. */
export function missingSteps(steps: Steps, record: readonly string[]): string[] {
  const had = new Set([stepOfVersion(1), ...record])
  return neededSteps(steps).filter(each => !had.has(each) && !had.has(recordedName(steps, each)))
}

/** Sorts names and drops duplicates. Numbers count by their value, so `9-a` comes before `10-b` in every locale. */
export function sortSteps(names: readonly string[]): string[] {
  return [...new Set(names)]
    .map(name => ({ name, key: `${name.replace(/\d+/g, digits => digits.padStart(30, '0'))} ${name}` }))
    .sort((a, b) => (a.key < b.key ? -1 : 1))
    .map(each => each.name)
}

/** Names steps in a sentence, as in `the steps 1-a, 2-b`. It leaves out the middle of a long list. */
export function stepWords(names: readonly string[]): string {
  const all = names.map(each => (isStepFile(each) ? each : `"${each}"`))
  const shown = all.length > 8 ? [...all.slice(0, 4), `${all.length - 6} more`, ...all.slice(-2)] : all
  return `the ${all.length === 1 ? 'step' : 'steps'} ${shown.join(', ')}`
}
