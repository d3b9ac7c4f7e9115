import { classesAtVersion, splitReleaseNotes, type SourceCommit, type VersionLog } from '@instar/formats'
import type { PlannerContext, ReleaseSettings } from './inputs.js'

/** A recorded commit, and the ISO time of the first release that has recorded it. */
export interface ReleasedCommit extends SourceCommit {
  readonly releasedAt: string
}

/**
 * Returns the commit that the authors have recorded for the code of a class at a version. A revert records no commit, so this function
 * looks for the newest version that has the same bundle and a commit.
 */
export function findSourceCommit(log: VersionLog, className: string, version: number): ReleasedCommit | undefined {
  const bundle = classesAtVersion(log, version).get(className)?.bundle
  const releases = log
    .slice(0, version)
    .filter(({ descriptor }) => descriptor.classes.some(each => each.bundle === bundle))
    .flatMap(({ descriptor }) => {
      const { source } = splitReleaseNotes(descriptor.notes)
      return source === undefined ? [] : { ...source, releasedAt: descriptor.createdAt }
    })
  // A promotion repeats the commit of an earlier release.
  return releases.find(each => each.commit === releases.at(-1)?.commit)
}

/** The commit of a published class, and whether the author's branch contains it. Each field is undefined if it is unknown. */
export interface MergeState {
  readonly commit?: string | undefined
  readonly isMerged?: boolean | undefined
}

/** Finds out whether the author's branch contains the commit of a class at a version. */
export async function findMergeState(
  { log, git }: Pick<PlannerContext & ReleaseSettings, 'log' | 'git'>,
  className: string,
  version: number
): Promise<MergeState> {
  const commit = findSourceCommit(log, className, version)?.commit
  return { commit, isMerged: commit === undefined ? undefined : await git?.contains(commit) }
}
