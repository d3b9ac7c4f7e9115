// Makes an image the root of a command. Bubblewrap creates the mount points in that root, and follows links while it does so. The image or
// a running process could lead it anywhere. So a second bubblewrap does this work from inside the ordinary sandbox, where it has no more
// rights than any program.

import { readlinkSync } from 'node:fs'
import { dirname, join } from 'node:path'

/** The image in which a command runs. */
export interface ImageRoot {
  /** The name of the root in the command's namespaces. */
  readonly name: string
  /** The ids that the command sees as its own, and as the owner of all files. */
  readonly uid: number
  readonly gid: number
  /** Paths of the ordinary sandbox that appear in the image. Without `from`, the image's own path becomes read-only. */
  readonly mounts: ReadonlyArray<{ readonly from?: string; readonly to: string; readonly isReadOnly?: boolean }>
  /** The signal that asks the command to end. Its children do not get it. */
  readonly stopSignal: NodeJS.Signals
}

/** Where the ordinary sandbox has the root. */
export const rootPath = '/instar/root'

/** These capabilities count only for the files and processes of the image. */
const capabilitiesOfRoot = ['CHOWN', 'DAC_OVERRIDE', 'FOWNER', 'FSETID', 'KILL', 'SETGID', 'SETUID', 'SETPCAP']
const linksMax = 40

/** Returns the options of the second bubblewrap. @param seen the peer's way to the root */
export function toImageOptions({ uid, gid, mounts }: ImageRoot, seen: string, cwd: string): string[] {
  const binds = mounts.map(each => ({ ...each, to: resolveInRoot(seen, each.to) }))
  return [
    ...['--unshare-user', '--uid', `${uid}`, '--gid', `${gid}`, '--cap-drop', 'ALL'],
    ...(uid === 0 ? capabilitiesOfRoot.flatMap(name => ['--cap-add', `CAP_${name}`]) : []),
    ...['--bind', rootPath, '/', '--dev-bind', '/dev', '/dev', '--bind', '/proc', '/proc', '--bind', '/sys', '/sys'],
    // Outer folders come first.
    ...binds
      .sort((a, b) => a.to.length - b.to.length)
      .flatMap(({ from, to, isReadOnly = from === undefined }) => {
        return [isReadOnly ? '--ro-bind' : '--bind', from ?? rootPath + to, to]
      }),
    ...['--dir', resolveInRoot(seen, cwd), '--chdir', cwd]
  ]
}

/** Follows the links in a path as a process in the root would. The result may not exist, and a running process can outdate it. */
export function resolveInRoot(root: string, path: string): string {
  const rest = path.split('/')
  let done = '/'
  for (let links = 0, name = rest.shift(); name !== undefined; name = rest.shift()) {
    const next = name === '..' ? dirname(done) : join(done, name)
    const target = next === '/' || links === linksMax ? undefined : maybeReadLink(root + next)
    if (target === undefined) done = next
    else {
      links++
      if (target.startsWith('/')) done = '/'
      rest.unshift(...target.split('/'))
    }
  }
  return done
}

function maybeReadLink(path: string): string | undefined {
  try {
    return readlinkSync(path)
  } catch {
    // The path is no link, or does not exist yet.
    return undefined
  }
}

/** For each processor: its number in seccomp, and the system calls that change the owner of a file or the ids of a process. */
const callsOnUsers: Partial<Record<string, { readonly arch: number; readonly calls: readonly number[] }>> = {
  x64: { arch: 0xc000003e, calls: [92, 93, 94, 260, 105, 106, 113, 114, 116, 117, 119] },
  arm64: { arch: 0xc00000b7, calls: [54, 55, 143, 144, 145, 146, 147, 149, 159] }
}

/**
 * Returns a seccomp filter with which `chown`, `setuid` and the like succeed, and do nothing. Only one user exists, so Linux would refuse
 * them. The filter protects nothing.
 */
export function oneUserFilter(): Buffer {
  const { arch = 0, calls = [] } = callsOnUsers[process.arch] ?? {}
  const [load, jumpIfEqual, answer] = [0x20, 0x15, 0x06]
  // Each instruction has a code, the instructions to skip if true and if false, and a value.
  const program = [
    [load, 0, 0, 4], // the processor
    [jumpIfEqual, 0, calls.length + 1, arch],
    [load, 0, 0, 0], // the system call
    ...calls.map((call, i) => [jumpIfEqual, calls.length - i, 0, call]),
    [answer, 0, 0, 0x7fff0000], // allow
    [answer, 0, 0, 0x00050000] // fail with the error number 0
  ]
  return Buffer.concat(
    program.map(([code = 0, ifTrue = 0, ifFalse = 0, value = 0]) => {
      const bytes = Buffer.from([code, 0, ifTrue, ifFalse, 0, 0, 0, 0])
      bytes.writeUInt32LE(value, 4)
      return bytes
    })
  )
}

const aboutUsers =
  /\b(su|sudo|runuser): |\b(as|be|not|non-?) ?"?root\b|\broot"? (user|execution|privileges)|\bset(re|res|e)?[ug]id\b|drop(ping)? privileges?/i

/** Returns advice if the output of an image shows that it needs another user. */
export function hintForImage(output: string, { uid }: ImageRoot): string | undefined {
  if (!aboutUsers.test(output)) return undefined
  return `an image runs as one user, here ${uid === 0 ? 'root' : uid}, and this one may need several: start its server directly, set \`user\` in a compose file, or try the image's rootless variant`
}
