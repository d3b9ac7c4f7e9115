// The parts of a machine that `--install` changes: its users, the files of Instar, and systemd.

import { execFile } from 'node:child_process'
import { existsSync, realpathSync } from 'node:fs'
import { rename, rm } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { InstarError, messageOf } from '@instar/core'
import { needsSudo } from '../control/connect.js'
import { CheckFailed } from '../exit-code.js'

/** The folder into which `--install` copies an unpacked archive of Instar. */
export const serverFolder = '/opt/instar'

/**
 * Checks that systemd runs, and that this process is root.
 * @throws InstarError BadInput without systemd, AccessDenied for another user than root
 */
export function assertMayInstall(): void {
  if (!existsSync('/run/systemd/system'))
    throw new InstarError(
      'BadInput',
      'systemd does not run on this machine: leave out --install, and let your service manager run instar peer start.'
    )
  if (process.geteuid?.() !== 0) throw needsSudo()
}

/** Runs a tool of the system, and returns its output. @throws CheckFailed with the tool's own message */
export async function runTool(tool: string, ...words: readonly string[]): Promise<string> {
  // Add the system folders, because `su` keeps the caller's PATH, which lacks administration tools such as `useradd`.
  const env = { ...process.env, PATH: `/usr/sbin:/usr/bin:/sbin:/bin:${process.env['PATH'] ?? ''}` }
  try {
    return (await promisify(execFile)(tool, words, { env, cwd: '/' })).stdout.trim()
  } catch (cause) {
    const said = (cause as { stderr?: string }).stderr?.trim() || messageOf(cause)
    throw new CheckFailed(`\`${[tool, ...words].join(' ')}\` has failed: ${said}`, { cause })
  }
}

/** Looks a user up by name or id, and returns the name. */
export async function findUser(key: string | number): Promise<string | undefined> {
  // `getent` fails for an unknown user.
  const [name] = (await runTool('getent', 'passwd', String(key)).catch(() => '')).split(':')
  return name === '' ? undefined : name
}

/** Where the files of Instar are, and how the unit runs them. */
export interface Installation {
  /** The command line that runs `instar`, as an array of arguments. */
  readonly command: readonly string[]
  /** An unpacked archive that must be copied to {@link serverFolder}. */
  readonly copyFrom?: string
}

/**
 * Locates the running installation of Instar. A git clone or an npm package runs from its current location. An unpacked archive is copied,
 * because it often lies in a home folder that the peer's user cannot enter.
 * @throws InstarError BadInput if the copy would replace something else
 */
export function findInstallation(): Installation {
  const entry = fileURLToPath(new URL('../../bin/instar.js', import.meta.url))
  const root = resolve(entry, '../../../..')
  if (!isArchive(root)) {
    const script = join(root, 'bin/instar')
    return { command: existsSync(script) && process.execPath.startsWith(root) ? [script] : [process.execPath, entry] }
  }
  const command = [join(serverFolder, 'bin/instar')]
  if (existsSync(serverFolder) && realpathSync(serverFolder) === root) return { command }
  if (!existsSync(serverFolder) || isArchive(serverFolder)) return { command, copyFrom: root }
  throw new InstarError('BadInput', `${serverFolder} is not an unpacked archive of Instar: move it away first.`)
}

function isArchive(folder: string): boolean {
  const has = (path: string): boolean => existsSync(join(folder, path))
  return has('bin/instar') && has('packages/cli/bin/instar.js') && !has('package.json')
}

/**
 * Copies an unpacked archive of Instar to a temporary folder beside {@link serverFolder}. The returned function renames the copy to
 * {@link serverFolder}.
 */
export async function prepareCopy(from: string): Promise<() => Promise<void>> {
  const [next, old] = [`${serverFolder}.new`, `${serverFolder}.old-copy`]
  for (const each of [next, old]) await rm(each, { recursive: true, force: true })
  await runTool('cp', '-RP', from, next)
  await runTool('chmod', '-R', 'go=rX', next)
  await runTool('sync', '--file-system', next)
  return async () => {
    if (existsSync(serverFolder)) await rename(serverFolder, old)
    await rename(next, serverFolder)
    await rm(old, { recursive: true, force: true })
  }
}
