// The parts of a machine that `--install` changes: its users, the files of Instar, and systemd.

import { execFile } from 'node:child_process'
import { existsSync, realpathSync } from 'node:fs'
import { rename, rm } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { InstarError, messageOf } from '@instar/formats'
import { createSudoRequiredError } from '../control/connect.js'
import { CheckFailedError } from '../exit-code.js'

/** The folder into which `--install` copies an unpacked archive of Instar. */
export const instarInstallFolder = '/opt/instar'

/**
 * Checks that systemd runs, and that this process is root.
 * @throws InstarError BadInput without systemd, AccessDenied for another user than root
 */
export function assertRootAndSystemd(): void {
  if (!existsSync('/run/systemd/system'))
    throw new InstarError(
      'BadInput',
      'systemd does not run on this machine: leave out --install, and let your service manager run instar peer start.'
    )
  if (process.geteuid?.() !== 0) throw createSudoRequiredError()
}

/** Runs a tool of the system, and returns its output. @throws CheckFailedError with the tool's own message */
export async function runSystemTool(tool: string, ...args: readonly string[]): Promise<string> {
  // Add the system folders, because `su` keeps the caller's PATH, which lacks administration tools such as `useradd`.
  const env = { ...process.env, PATH: `/usr/sbin:/usr/bin:/sbin:/bin:${process.env['PATH'] ?? ''}` }
  try {
    return (await promisify(execFile)(tool, args, { env, cwd: '/' })).stdout.trim()
  } catch (cause) {
    const message = (cause as { stderr?: string }).stderr?.trim() || messageOf(cause)
    throw new CheckFailedError(`\`${[tool, ...args].join(' ')}\` has failed: ${message}`, { cause })
  }
}

/** Looks a user up by name or id, and returns the name. */
export async function findSystemUser(key: string | number): Promise<string | undefined> {
  // `getent` fails for an unknown user.
  const [name] = (await runSystemTool('getent', 'passwd', String(key)).catch(() => '')).split(':')
  return name === '' ? undefined : name
}

/** Where the files of Instar are, and how the unit runs them. */
export interface InstarInstallation {
  /** The command line that runs `instar`, as an array of arguments. */
  readonly command: readonly string[]
  /** The folder of an unpacked archive of Instar, if it must be copied to {@link instarInstallFolder}. */
  readonly copyFrom?: string
}

/**
 * Locates the running installation of Instar. A git clone or an npm package runs from its current location. An unpacked archive is copied,
 * because it often lies in a home folder that the peer's user cannot enter.
 * @throws InstarError BadInput if the copy would replace something else
 */
export function findInstarInstallation(): InstarInstallation {
  const entry = fileURLToPath(new URL('../../bin/instar.js', import.meta.url))
  const root = resolve(entry, '../../../..')
  if (!isUnpackedInstarArchive(root)) {
    const script = join(root, 'bin/instar')
    return { command: existsSync(script) && process.execPath.startsWith(root) ? [script] : [process.execPath, entry] }
  }
  const command = [join(instarInstallFolder, 'bin/instar')]
  if (existsSync(instarInstallFolder) && realpathSync(instarInstallFolder) === root) return { command }
  if (!existsSync(instarInstallFolder) || isUnpackedInstarArchive(instarInstallFolder))
    return { command, copyFrom: root }
  throw new InstarError('BadInput', `${instarInstallFolder} is not an unpacked archive of Instar: move it away first.`)
}

function isUnpackedInstarArchive(folder: string): boolean {
  const has = (path: string): boolean => existsSync(join(folder, path))
  return has('bin/instar') && has('packages/cli/bin/instar.js') && !has('package.json')
}

/**
 * Copies an unpacked archive of Instar to a temporary folder beside {@link instarInstallFolder}. The returned function renames the copy to
 * {@link instarInstallFolder}.
 */
export async function stageInstarCopy(from: string): Promise<() => Promise<void>> {
  const [next, old] = [`${instarInstallFolder}.new`, `${instarInstallFolder}.old-copy`]
  for (const each of [next, old]) await rm(each, { recursive: true, force: true })
  await runSystemTool('cp', '-RP', from, next)
  await runSystemTool('chmod', '-R', 'go=rX', next)
  await runSystemTool('sync', '--file-system', next)
  return async () => {
    if (existsSync(instarInstallFolder)) await rename(instarInstallFolder, old)
    await rename(next, instarInstallFolder)
    await rm(old, { recursive: true, force: true })
  }
}
