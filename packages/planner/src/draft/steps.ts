// Writes down which steps a release needs and reads. Each peer compares that with its own record, so nothing here guesses what has run where.

import {
  entryOf,
  findLineage,
  InstarError,
  isStepFile,
  leastRecord,
  neededSteps,
  parentsOf,
  readableSteps,
  recordedName,
  sortSteps,
  stepOfVersion,
  stepsAt,
  stepWords,
  type Lineage,
  type Steps,
  type VersionLog
} from '@instar/core'
import { isReverted } from '../roll-out/roll-out.js'
import type { BuiltClass, Knowledge, RepairOptions } from './inputs.js'
import { parentsOfPlace, type PlaceOnWay } from './place-on-way.js'
import type { Question } from './questions.js'

/** What the steps of a release follow from, besides its files. */
export interface StepSources extends Pick<Knowledge, 'log' | 'status'>, Pick<RepairOptions, 'reads' | 'had'> {
  readonly place: PlaceOnWay
  /** The versions on which the code is built. Default: the parents of `place`. */
  readonly builtOn?: readonly number[]
}

/** Returns the steps of the release that has these files. @throws InstarError BadInput */
export function draftSteps(files: Steps['files'], lineage: Lineage | undefined, sources: StepSources): Steps {
  const { log, status, place, reads = [], builtOn = parentsOfPlace(place) } = sources
  if (lineage === undefined) return { files, gone: [], accepted: [], had: {} }
  const at = (version: number): Steps => stepsAt(log, lineage, version)
  const names = {
    had: recordedNamesOf(
      files,
      log.map(each => at(each.version)),
      sources.had
    )
  }
  const gone = builtOn
    .filter(each => !isReverted(status, each))
    .flatMap(version => {
      // The folder of a repair says which files of the bad release it keeps. It cannot say that of the files that were gone before.
      const needed = place.supersedes.includes(version)
        ? at(version).gone.filter(each => !place.supersedes.map(stepOfVersion).includes(each))
        : neededSteps(at(version))
      const replaced = Object.keys(files)
        .filter(each => !needed.includes(each))
        .map(each => recordedName(names, each))
      return needed.filter(each => !Object.hasOwn(files, each) && !replaced.includes(recordedName(names, each)))
    })
  const had = Object.entries(names.had).filter(
    ([file, name]) => file !== name && (Object.hasOwn(files, file) || gone.includes(file))
  )
  const steps = { files, gone: sortSteps(gone), accepted: [], had: Object.fromEntries(had) }
  const needed = new Set(leastRecord(steps))
  const readable = [...parentsOfPlace(place), ...reads].map(at).flatMap(readableSteps)
  return { ...steps, accepted: sortSteps(readable).filter(each => !needed.has(each)) }
}

/** Returns for each known step the name under which data records it. An answer of `--had` holds for all later releases. */
function recordedNamesOf(
  files: Steps['files'],
  earlier: readonly Steps[],
  answers: RepairOptions['had'] = {}
): Steps['had'] {
  const known = new Map(
    earlier.flatMap(steps => Object.keys(steps.files).map(each => [each, recordedName(steps, each)]))
  )
  known.set(stepOfVersion(1), stepOfVersion(1))
  const answered = Object.entries(answers).map(([file, word]) => {
    const name = word === 'none' ? file : (known.get(word) ?? known.get(stepOfVersion(Number(word))))
    if (Object.hasOwn(files, file) && name !== undefined) return [file, name] as const
    throw new InstarError(
      'BadInput',
      Object.hasOwn(files, file)
        ? `${word} is neither an earlier step nor a version with --migrate: correct --had. If all data has had ${file}, write --had ${file}=1.`
        : `The folder of --migrations has no file ${file}: correct --had.`
    )
  })
  return Object.fromEntries([...known, ...answered])
}

/** Returns a published class with its steps, so that a promotion or a revert can release it again. */
export async function publishedCodeAt(
  { log, published }: Knowledge,
  className: string,
  version: number
): Promise<BuiltClass> {
  const { builtProgram, ...module } = await published.at(className, version)
  const lineage = findLineage(log, className, version)
  const files = Object.entries((lineage && stepsAt(log, lineage, version).files) ?? {})
  return {
    ...module,
    builtProgram: builtProgram && {
      ...builtProgram,
      steps: Object.fromEntries(files.filter(([name]) => isStepFile(name)))
    }
  }
}

/** Asks whether a new file does what an earlier step or a migration of Instar 0.3.0 has done. @param log ends with the release */
export function renamingQuestions(log: VersionLog): Question[] {
  const { descriptor } = entryOf(log, log.length)
  // After a revert, the author goes on from the reverted files.
  const previous = [...parentsOf(descriptor), ...descriptor.supersedes].flatMap(version => {
    const { reverts, supersedes } = entryOf(log, version).descriptor
    return reverts === undefined ? version : [version, ...supersedes]
  })
  return (descriptor.steps ?? []).flatMap(({ className, files, had }): Question | [] => {
    const lineage = findLineage(log, className)
    if (lineage === undefined) return []
    const earlier = log.slice(0, -1).map(each => stepsAt(log, lineage, each.version))
    const added = sortSteps(Object.keys(files)).filter(name => !earlier.some(each => Object.hasOwn(each.files, name)))
    const before = previous.map(each => stepsAt(log, lineage, each))
    const removed = sortSteps(before.flatMap(ownStepsOf)).filter(
      each => !Object.hasOwn(files, each) && !Object.values(had).includes(each)
    )
    if (added.length === 0 || removed.length === 0) return []
    const versions = log.map(each => each.version).filter(each => removed.includes(stepOfVersion(each)))
    if (versions.length > 0)
      return {
        text: `Version ${versions.join(' and ')} converted the data with --migrate, and this release brings ${stepWords(added)}. Has the data already had some of these files? Give --had <file>=<version> for each of them, with the version 1 if all data has had it. If all files are new, write --had none.`,
        answer: { had: Object.fromEntries(versions.map(each => [`<file-of-${each}>`, String(each)])) }
      }
    const facts = `This release lacks ${stepWords(removed)}, and adds ${stepWords(added)}.`
    const renamed = added.flatMap(name =>
      removed.filter(old => before.some(each => each.files[old] === files[name])).map(old => [name, old] as const)
    )
    return renamed.length > 0
      ? {
          text: `${facts} Have you only renamed ${renamed.map(([name, old]) => `${old} to ${name}`).join(', ')}? If all added steps must run, write --had none.`,
          answer: { had: Object.fromEntries(renamed) }
        }
      : {
          text: `${facts} Must the added steps run on all data? A mended step keeps its name. If you have renamed one, write --had <new name>=<old name>.`,
          answer: { had: {} }
        }
  })
}

/** Until a release has files, the migrations of Instar 0.3.0 stand for them. */
function ownStepsOf(steps: Steps): string[] {
  const files = Object.keys(steps.files).filter(isStepFile)
  return files.length > 0 ? files : readableSteps(steps).filter(each => !isStepFile(each))
}
