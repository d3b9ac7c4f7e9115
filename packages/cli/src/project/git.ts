// Runs git for the author's project. Instar only reads the repository: it changes neither the index nor any ref.

import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { homedir } from 'node:os'
import { dirname, join, relative } from 'node:path'
import { promisify } from 'node:util'
import { InstarError, messageOf } from '@instar/formats'
import { isInsideFolder, resolveRealPath } from '@instar/node/control'
import type { GitCheckout } from '@instar/planner'

/** A git repository with a working tree. */
export class GitRepository {
  /** The real path of the working tree. */
  readonly root: string

  private constructor(root: string) {
    this.root = root
  }

  /**
   * Returns the repository that contains a path, without running git. On a Mac without developer tools, running git opens a dialog.
   * A repository of the home directory does not count, because some users keep their settings in one.
   */
  static find(path: string): GitRepository | undefined {
    const root = findEnclosingFolder(path, '.git')
    return root === undefined || isInsideFolder(root, resolveRealPath(homedir())) ? undefined : new GitRepository(root)
  }

  /** Returns the full id of the commit that a ref or a short id names. Undefined if the repository has no such commit. */
  resolve(ref: string): Promise<string | undefined> {
    return this.#run(['rev-parse', '--verify', '--quiet', '--end-of-options', `${ref}^{commit}`]).then(
      id => id.trim(),
      () => undefined
    )
  }

  /** Whether the working tree equals `HEAD`. Untracked files count as changes, except those in `ownPaths`. */
  async isClean(ownPaths: readonly string[]): Promise<boolean> {
    const excluded = ownPaths
      .filter(each => each !== this.root && isInsideFolder(this.root, each))
      .map(each => `:(exclude,literal)${relative(this.root, each)}`)
    return (await this.#run(['status', '--porcelain', '--untracked-files=normal', '--', '.', ...excluded])) === ''
  }

  /** Whether `HEAD` descends from a commit. */
  async descendsFrom(commit: string): Promise<boolean> {
    return (await this.#run(['merge-base', commit, 'HEAD']).catch(() => '')).trim() === commit
  }

  /**
   * Whether the history of `HEAD` has the changes of a commit, also if that commit was amended, rebased or squashed. Undefined in a shallow
   * clone that cannot know.
   */
  async contains(commit: string): Promise<boolean | undefined> {
    if (await this.descendsFrom(commit)) return true
    if ((await this.resolve(commit)) !== undefined) {
      const tree = await this.#run(['rev-parse', `${commit}^{tree}`])
      if ((await this.#run(['rev-list', '--format=%T', `${commit}..HEAD`])).includes(tree)) return true
      // `git cherry` marks each commit with `+` whose patch `HEAD` lacks.
      if (!(await this.#run(['cherry', 'HEAD', commit])).includes('+')) return true
    }
    return (await this.#run(['rev-parse', '--is-shallow-repository'])).trim() === 'true' ? undefined : false
  }

  /** Lists the commits in the history of `HEAD` that were made at or after an ISO time, the oldest first. */
  async listCommitsSince(time: string): Promise<string[]> {
    return (
      (
        await this.#run([
          'rev-list',
          '--reverse',
          `--max-age=${Math.floor(Date.parse(time) / 1000)}`,
          '--ignore-missing',
          'HEAD'
        ])
      ).match(/\w+/g) ?? []
    )
  }

  /**
   * Writes the files of a commit to a folder, as a checkout would. `git archive` would differ, because it applies the attributes
   * `export-ignore` and `export-subst`.
   *
   * @param isWanted selects the files by their paths in the repository
   */
  checkOut(commit: string, folder: string, isWanted: (path: string) => boolean): Promise<void> {
    return this.#withIndex(commit, folder, async run => {
      const paths = (await run(['ls-files', '-z'])).split('\0').filter(path => path !== '' && isWanted(path))
      await run(['checkout-index', '-z', '--stdin'], paths.map(path => `${path}\0`).join(''))
    })
  }

  /** Lists the files in a folder that a commit lacks, or has with other content. The paths are relative to the folder. */
  listChangedFiles(commit: string, folder: string): Promise<string[]> {
    return this.#withIndex(commit, folder, async run =>
      (await run(['ls-files', '-z', '--modified', '--others'])).split('\0')
    )
  }

  /** Runs git commands with `folder` as the working tree, and with a temporary index that holds a commit. */
  async #withIndex<T>(
    commit: string,
    folder: string,
    use: (run: (args: readonly string[], input?: string) => Promise<string>) => Promise<T>
  ): Promise<T> {
    const index = `${folder}.${crypto.randomUUID()}.index`
    const place = ['-C', folder, '--git-dir', join(this.root, '.git'), '--work-tree', folder]
    const run = (args: readonly string[], input?: string) =>
      this.#run([...place, '-c', 'core.sparseCheckout=false', ...args], { GIT_INDEX_FILE: index }, input)
    try {
      await run(['read-tree', commit])
      return await use(run)
    } finally {
      await rm(index, { force: true })
    }
  }

  /** @throws InstarError BadInput */
  async #run(args: readonly string[], env: Readonly<Record<string, string>> = {}, input = ''): Promise<string> {
    // A git hook that runs Instar sets these variables for its own repository and index.
    const { GIT_DIR: _dir, GIT_WORK_TREE: _tree, GIT_INDEX_FILE: _index, ...inherited } = process.env
    const running = promisify(execFile)('git', ['--no-optional-locks', '-c', 'core.fsmonitor=false', ...args], {
      cwd: this.root,
      env: { ...inherited, ...env },
      maxBuffer: Infinity
    })
    // If git exits before it has read its input, the exit code reports the failure.
    running.child.stdin?.on('error', () => undefined).end(input)
    try {
      return (await running).stdout
    } catch (cause) {
      const problem = (cause as { readonly stderr?: string }).stderr?.trim() || messageOf(cause)
      throw new InstarError(
        'BadInput',
        `git has failed in ${this.root} (${problem}): check that git status works there.`,
        { cause }
      )
    }
  }
}

/**
 * Returns the state of the checkout that holds the sources of a release. Undefined unless they all lie in one repository that has a commit.
 *
 * @param sources absolute paths. Those that do not exist, such as the names of images, are ignored
 * @param ownPaths the absolute paths that Instar itself writes, such as the data directory. They do not make the tree dirty
 */
export async function readGitCheckout(
  sources: readonly string[],
  ownPaths: readonly string[]
): Promise<GitCheckout | undefined> {
  const [repository, ...others] = sources.filter(each => existsSync(each)).map(each => GitRepository.find(each))
  if (repository === undefined || others.some(each => each?.root !== repository.root)) return undefined
  const commit = await repository.resolve('HEAD')
  if (commit === undefined) return undefined
  // A failure of git must not stop a release, which may be an urgent repair.
  const isClean = await repository.isClean(ownPaths.map(resolveRealPath)).catch(() => false)
  return { commit, isClean, contains: other => repository.contains(other).catch(() => undefined) }
}

/** Returns the real path of the nearest folder, from `path` upwards, that has an entry called `name`. `path` need not exist. */
export function findEnclosingFolder(path: string, name: string): string | undefined {
  const real = resolveRealPath(path)
  if (existsSync(join(real, name))) return real
  return dirname(real) === real ? undefined : findEnclosingFolder(dirname(real), name)
}
