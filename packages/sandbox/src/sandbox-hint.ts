import { existsSync } from 'node:fs'
import { dirname } from 'node:path'
import { isInsideFolder } from '@instar/disk'
import { mountTargetOf, type SandboxFileSystemView } from './sandbox-view.js'

/** Returns advice for the operator if a service's output shows a failure that the sandbox has caused. */
export function findSandboxHint(output: string, view: SandboxFileSystemView): string | undefined {
  for (const line of output.split('\n')) {
    const isWrite = /read-only file system/i.test(line)
    if (!isWrite && !/no such file|not found|nonexistent|ENOENT|permission denied/i.test(line)) continue
    const own = ['/instar', '/proc', '/dev', ...view.write.map(mountTargetOf)]
    const path = (line.match(/(?<![\w./:])\/[\w.@+-][\w./@+-]*/g) ?? [])
      .filter(each => !own.some(folder => isInsideFolder(folder, each)))
      .findLast(each => isWrite || isHiddenBySandbox(each, view))
    const setting = isWrite ? 'sandbox.write=<folder>' : 'sandbox.read=<folder> or sandbox.write=<folder>'
    if (path !== undefined)
      return `the sandbox protects ${path}: if the service needs it, restart the peer with --set ${setting}`
    if (isWrite) return `the sandbox keeps a release read-only: write to {data}, or to a folder of --set ${setting}`
  }
  return undefined
}

/**
 * Returns advice for the operator if crun could not enter a running container. The unit of Instar 0.4.0 forbids that, and an update leaves
 * the unit as it is.
 */
export function hintForExec(output: string): string | undefined {
  if (!/\bfail startup$/m.test(output)) return undefined
  return "if the peer's systemd unit has RestrictNamespaces, install Instar 0.5.0 or newer by hand, and run `sudo instar peer start --install`"
}

/**
 * Whether this path or its parent folder exists on the machine, but not in the sandbox. Requiring that it exists on the machine prevents
 * false hints for mistyped paths and for most URL paths.
 */
function isHiddenBySandbox(path: string, { read, hide, temporary }: SandboxFileSystemView): boolean {
  const isCovered = (mount: string): boolean =>
    hide.some(each => isInsideFolder(each, path) && isInsideFolder(mount, each))
  if (read.map(mountTargetOf).some(mount => isInsideFolder(mount, path) && !isCovered(mount))) return false
  return existsSync(path) || (!['/', ...temporary].includes(dirname(path)) && existsSync(dirname(path)))
}
