// Writes down which steps a release needs and reads. Each peer compares that with its own record, so nothing here guesses what has run where.

import {
  findLineage,
  InstarError,
  isStepFile,
  leastRecord,
  neededSteps,
  readableSteps,
  recordedName,
  sortSteps,
  stepOfVersion,
  stepsAt,
  type Lineage,
  type Steps
} from '@instar/core'
import { isReverted } from '../roll-out/roll-out.js'
import { otherSteps, type BuiltClass, type Knowledge, type RepairOptions } from './inputs.js'
import { parentsOfPlace, type PlaceOnPath } from './place-on-path.js'

/** What the steps of a release follow from, besides its files. */
export interface StepSources extends Pick<Knowledge, 'log' | 'status'>, Pick<RepairOptions, 'reads' | 'had'> {
  readonly place: PlaceOnPath
  /** The versions on which the code is built. Default: the parents of `place`. */
  readonly builtOn?: readonly number[]
}

/** Returns the steps of the release that has these files. @throws InstarError BadInput */
export function draftSteps(files: Steps['files'], lineage: Lineage | undefined, sources: StepSources): Steps {
  const parents = parentsOfPlace(sources.place)
  const { log, status, place, reads = [], builtOn = parents } = sources
  if (lineage === undefined) return { files, gone: [], accepted: [], had: {} }
  const at = (version: number): Steps => stepsAt(log, lineage, version)
  const earlier = log.map(each => at(each.version))
  const { [otherSteps]: _, ...answers } = sources.had ?? {}
  const names = { had: recordedNamesOf(files, earlier, answers) }
  // Where channels meet, `--reads` says that the code lacks the changes of one of them.
  const onlyRead = parents.filter(each => reads.includes(each))
  const gone = builtOn
    .filter(each => !isReverted(status, each) && (!onlyRead.includes(each) || onlyRead.length === parents.length))
    .flatMap(version => {
      // The folder of a repair says which files of the bad release it keeps. It cannot say that of the files that were gone before.
      const needed = place.supersedes.includes(version)
        ? at(version).gone.filter(each => !place.supersedes.map(stepOfVersion).includes(each))
        : neededSteps(at(version))
      const replaced = Object.keys(files)
        .filter(each => !needed.includes(each) || Object.hasOwn(answers, each))
        .map(each => recordedName(names, each))
      return needed.filter(each => !Object.hasOwn(files, each) && !replaced.includes(recordedName(names, each)))
    })
  const had = Object.entries(names.had).filter(
    ([file, name]) => file !== name && (Object.hasOwn(files, file) || gone.includes(file))
  )
  const steps = { files, gone: sortSteps(gone), accepted: [], had: Object.fromEntries(had) }
  const needed = new Set(leastRecord(steps))
  const readable = [...parents, ...reads].map(at).flatMap(readableSteps)
  return { ...steps, accepted: sortSteps(readable).filter(each => !needed.has(each)) }
}

/** Returns for each known step the name under which data records it. An answer of `--had` holds for all later releases. */
function recordedNamesOf(files: Steps['files'], earlier: readonly Steps[], answers: Steps['had']): Steps['had'] {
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
  const steps = Object.fromEntries(files.filter(([name]) => isStepFile(name)))
  return { ...module, builtProgram: builtProgram && { ...builtProgram, steps } }
}
