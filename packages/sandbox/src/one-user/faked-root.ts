// Runs the images of releases that were built with Instar 0.3.0. Such an image runs as a single user, inside a second, nested bubblewrap sandbox.

import { imageRootMountPoint, resolvePathInRoot, type ImageRoot } from '../images/image-root.js'

/** The capabilities of the image's root user. They apply only to the files and processes of the image. */
const capabilitiesOfRoot = ['CHOWN', 'DAC_OVERRIDE', 'FOWNER', 'FSETID', 'KILL', 'SETGID', 'SETUID', 'SETPCAP']

/**
 * Returns the options of the nested bubblewrap that runs an image as a single user.
 * @param outsideRoot the path through which the peer accesses the image's root
 */
export function toSingleUserImageOptions({ uid, gid, mounts }: ImageRoot, outsideRoot: string, cwd: string): string[] {
  const binds = mounts.map(each => ({ ...each, to: resolvePathInRoot(outsideRoot, each.to) }))
  return [
    ...['--unshare-user', '--uid', `${uid}`, '--gid', `${gid}`, '--cap-drop', 'ALL'],
    ...(uid === 0 ? capabilitiesOfRoot.flatMap(name => ['--cap-add', `CAP_${name}`]) : []),
    ...[
      '--bind',
      imageRootMountPoint,
      '/',
      '--dev-bind',
      '/dev',
      '/dev',
      '--bind',
      '/proc',
      '/proc',
      '--bind',
      '/sys',
      '/sys'
    ],
    // Sort by path length, so that a parent folder is mounted before its subfolders.
    ...binds
      .sort((a, b) => a.to.length - b.to.length)
      .flatMap(({ from, to, isReadOnly }) => [isReadOnly ? '--ro-bind' : '--bind', from, to]),
    ...['--dir', resolvePathInRoot(outsideRoot, cwd), '--chdir', cwd]
  ]
}

/** For each CPU architecture: its seccomp id, and the system calls that change the owner of a file or the ids of a process. */
const ownershipSyscalls: Partial<Record<string, { readonly arch: number; readonly calls: readonly number[] }>> = {
  x64: { arch: 0xc000003e, calls: [92, 93, 94, 260, 105, 106, 113, 114, 116, 117, 119] },
  arm64: { arch: 0xc00000b7, calls: [54, 55, 143, 144, 145, 146, 147, 149, 159] }
}

/**
 * Returns a seccomp filter that makes `chown`, `setuid` and similar calls succeed without any effect. The sandbox has only one user, so
 * Linux would refuse them. The filter is not a security measure.
 */
export function buildSingleUserSeccompFilter(): Buffer {
  const { arch = 0, calls = [] } = ownershipSyscalls[process.arch] ?? {}
  const [load, jumpIfEqual, returnValue] = [0x20, 0x15, 0x06]
  // Each BPF instruction has an opcode, the numbers of instructions to skip if true and if false, and a value.
  const program = [
    [load, 0, 0, 4], // load the CPU architecture
    [jumpIfEqual, 0, calls.length + 1, arch],
    [load, 0, 0, 0], // load the system call's number
    ...calls.map((call, i) => [jumpIfEqual, calls.length - i, 0, call]),
    [returnValue, 0, 0, 0x7fff0000], // allow
    [returnValue, 0, 0, 0x00050000] // skip the call, and return errno 0 (success)
  ]
  return Buffer.concat(
    program.map(([code = 0, ifTrue = 0, ifFalse = 0, value = 0]) => {
      const bytes = Buffer.from([code, 0, ifTrue, ifFalse, 0, 0, 0, 0])
      bytes.writeUInt32LE(value, 4)
      return bytes
    })
  )
}

const userProblemPattern =
  /\b(su|sudo|runuser): |\b(as|be|not|non-?) ?"?root\b|\broot"? (user|execution|privileges)|\bset(re|res|e)?[ug]id\b|drop(ping)? privileges?/i

/** Returns advice for the operator if the output of a single-user image shows that the image needs to run as more than one user. */
export function diagnoseSingleUserFailure(output: string, { uid }: ImageRoot): string | undefined {
  if (!userProblemPattern.test(output)) return undefined
  return `this image runs as one user, here ${uid === 0 ? 'root' : uid}, and may need several: ask the authors to release it again with Instar 0.4.0 or newer`
}
