// Finds the sources of a published class in git or in a folder, and verifies them. The recorded commit is only the author's claim, and an
// author often commits, amends or squashes after the release. So the search also tries the commits that were made since.

import { existsSync, statSync } from 'node:fs'
import { readdir, rm } from 'node:fs/promises'
import { basename, dirname, join, relative, resolve, sep } from 'node:path'
import type { DraftedUpgradeFile, DraftSources, DraftUpgradeFileInit } from '@instar/bundler'
import { InstarError, shortenCommit } from '@instar/formats'
import { resolveRealPath } from '@instar/node/control'
import type { BuiltClass, ReleasedCommit } from '@instar/planner'
import { GitRepository } from '../project/git.js'
import {
  buildsPublishedModule,
  buildWithOldSources,
  checkOutOldSources,
  copyOldSources,
  describeOldSourcesOrigin,
  findModulesByName,
  findOldSourcesParent
} from '../project/old-sources.js'
import { findAdjacentSpecification } from './check-record.js'

/** The input of {@link draftFromOldSources}. */
export interface OldSourcesSearch extends Pick<DraftUpgradeFileInit, 'new' | 'toImportPath'> {
  /** The published class, its version, and the commit that its authors have recorded. */
  readonly running: BuiltClass
  readonly version: number
  readonly recorded: ReleasedCommit | undefined
  /** The value of `--from`: a ref or a folder, optionally followed by `:` and the path of the old module. */
  readonly from: string | undefined
  readonly cwd: string
}

/** Verified sources of a published class, and the upgrade that was drafted from them. */
export interface VerifiedOldSources {
  readonly folder: string
  readonly module: string
  /** Whether they build the published bundle. If not, only their contract and their stored data were compared. */
  readonly buildsBundle: boolean
  readonly draft: Exclude<DraftedUpgradeFile, { mismatch: string }>
}

const laterCommitsMax = 10
const askForSources = 'name its sources with --from <ref or folder>'

/**
 * Puts the sources of a published class into `.instar-sources`, verifies them, and drafts the upgrade from them.
 * @throws InstarError BadInput if no sources are found, or if their contract or stored data differ from those of the published class
 */
export async function draftFromOldSources(search: OldSourcesSearch): Promise<VerifiedOldSources> {
  const parent = findOldSourcesParent(search.new.module)
  const listFolders = async () => (existsSync(parent) ? (await readdir(parent)).map(name => join(parent, name)) : [])
  const existing = await listFolders()
  let found: VerifiedOldSources | undefined
  try {
    const folders: string[] = []
    for await (const folder of createCandidates(search, parent)) {
      if (await buildsPublishedModule(folder, search.running.built)) return (found = await verify(folder, true, search))
      folders.push(folder)
    }
    const failures: unknown[] = []
    for (const folder of selectPlausibleFolders(folders, search)) {
      found = await verify(folder, false, search).catch((thrown: unknown) => void failures.push(thrown))
      if (found !== undefined) return found
    }
    throw failures[0]
  } finally {
    for (const folder of await listFolders())
      if (statSync(folder).isDirectory() && !existing.includes(folder) && folder !== found?.folder)
        await rm(folder, { recursive: true, force: true })
  }
}

/** Yields the folders that may hold the sources, the most likely first. */
async function* createCandidates({ from, recorded, version, cwd, ...search }: OldSourcesSearch, parent: string) {
  const repository = GitRepository.find(search.new.module)
  const { place } = parseFromOption(from, cwd)
  if (place !== undefined) {
    const commit = await repository?.resolve(place)
    const isFolder = statSync(resolve(cwd, place), { throwIfNoEntry: false })?.isDirectory() === true
    if (repository !== undefined && commit !== undefined) yield checkOutOldSources(repository, commit, parent)
    else if (isFolder) yield copyOldSources(resolve(cwd, place), parent)
    else
      throw new InstarError(
        'BadInput',
        `--from ${place} is neither a folder nor a commit of this project: ${repository ? 'correct it, or run git fetch' : 'name a folder, because the project is not in git'}.`
      )
    return
  }
  if (recorded === undefined)
    throw new InstarError(
      'BadInput',
      `Version ${version} was released without a git commit: ${askForSources}, such as --from ${repository ? 'HEAD' : '../old-checkout'}.`
    )
  if (repository === undefined) return
  const { commit, isClean, releasedAt } = recorded
  const isInHistory = await repository.descendsFrom(commit)
  const later = isClean && isInHistory ? [] : (await repository.listCommitsSince(releasedAt)).slice(0, laterCommitsMax)
  const own = (await repository.resolve(commit)) === undefined ? [] : [commit]
  // Prefer a commit of this branch, because other clones may lack one that was amended or squashed.
  for (const each of new Set(isInHistory ? [commit, ...later] : [...later, ...own]))
    yield checkOutOldSources(repository, each, parent)
}

/**
 * Selects the folders that may hold the sources, although none builds the published bundle. A later commit counts only if the release had
 * uncommitted changes.
 *
 * @throws InstarError BadInput if this clone lacks the recorded commit
 */
function selectPlausibleFolders(
  folders: readonly string[],
  { from, recorded, version }: OldSourcesSearch
): readonly string[] {
  if (from !== undefined || recorded === undefined) return folders
  const name = shortenCommit(recorded.commit)
  const own = folders.filter(each => basename(each) === name)
  if (own.length > 0) return recorded.isClean ? own : folders
  throw new InstarError(
    'BadInput',
    `Version ${version} comes from commit ${name}, which this project lacks: run git fetch, or ${askForSources}.`
  )
}

function parseFromOption(
  from: string | undefined,
  cwd: string
): { place?: string | undefined; path?: string | undefined } {
  const [, place = from, path] = (existsSync(resolve(cwd, from ?? '')) ? null : /^(.+):([^:]+)$/.exec(from ?? '')) ?? []
  return { place, path }
}

/** @throws InstarError BadInput */
async function verify(folder: string, buildsBundle: boolean, search: OldSourcesSearch): Promise<VerifiedOldSources> {
  const { draftUpgradeFile } = await import('@instar/bundler')
  const { version, running, recorded, from } = search
  const refuse = (problem: string, remedy = askForSources): InstarError => {
    const isDirty = from === undefined && recorded?.isClean === false
    const cause = isDirty ? ` Version ${version} was released with uncommitted changes:` : ''
    return new InstarError(
      'BadInput',
      `The sources from ${describeOldSourcesOrigin(folder)} are not those of version ${version}, because ${problem}.${cause} ${isDirty ? remedy : remedy.replace(/^n/, 'N')}.`
    )
  }
  const module = await findOldModule(folder, search)
  if (module === undefined)
    throw refuse(
      `they lack ${relative(search.cwd, search.new.module)}`,
      `${askForSources}, and add :<path> if the module has moved`
    )
  const { built } = await buildWithOldSources(module).catch((thrown: unknown) => {
    const isBuildError = thrown instanceof InstarError && thrown.code === 'BundleBuildFailed'
    const errors = isBuildError ? [thrown.detail['errors']].flat().join('; ') : ''
    throw isBuildError ? refuse(`they do not build (${errors})`, `${askForSources}, with all generated files`) : thrown
  })
  const old: DraftSources = { version, module, built }
  const specification = findAdjacentSpecification(module)
  const draft = await draftUpgradeFile({
    ...search,
    old,
    specification,
    running: buildsBundle ? undefined : running.built
  })
  if ('mismatch' in draft) throw refuse(draft.mismatch)
  return { folder, module, buildsBundle, draft }
}

/** Finds the module of the old class: where `--from` says, or at the path of the new module, or by the name of the published one. */
async function findOldModule(
  folder: string,
  { from, cwd, running, ...search }: OldSourcesSearch
): Promise<string | undefined> {
  const { path } = parseFromOption(from, cwd)
  if (path !== undefined) return [join(folder, path)].find(each => existsSync(each))
  const { module } = search.new
  const root = GitRepository.find(module)?.root ?? dirname(findOldSourcesParent(module))
  // A copied folder can be the whole repository, the package, or only the folder of the module.
  const parts = relative(root, resolveRealPath(dirname(module))).split(sep)
  const samePaths = [...parts, ''].map((_, i) => join(folder, ...parts.slice(i), relative(dirname(module), module)))
  const named = await findModulesByName(folder, running.built.entry)
  return [...samePaths, ...(named.length === 1 ? named : [])].find(each => existsSync(each))
}
