import { execFile } from 'node:child_process'
import { chmod, copyFile, mkdir, rename, rm, rmdir, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'

const run = promisify(execFile)

/** An ext4 or XFS file system in a file. A test can cut its power. */
export interface LoopDisk {
  /**
   * Returns a function that simulates a power cut at once: unsynced data is lost, and every later disk access fails. It uses the kernel's
   * `EXT4_IOC_SHUTDOWN` without flushing the log.
   */
  prepareCut(): () => Promise<void>
  sync(): Promise<void>
  /** Waits until no process has a file open on the disk. Then mounts the disk again, with the data that survived the power cut. */
  mountAgain(): Promise<void>
  unmount(): Promise<void>
}

// These mount options stop ext4 from flushing data on its own, either periodically or after a rename.
const ext4MountOptions = 'loop,commit=600,noauto_da_alloc'
const shutdownPerlScript =
  'open(F, "<", $ARGV[0]) or die $!; my $flag = pack("L", 2); <STDIN> or exit; defined ioctl(F, 0x8004587d, $flag) or die $!;'

const umountTriesMax = 200
const umountPauseMs = 50

export async function mountLoopDisk(
  image: string,
  folder: string,
  mebibytes: number,
  isXfs = false
): Promise<LoopDisk> {
  await mkdir(folder, { recursive: true })
  await rm(image, { force: true })
  await writeFile(image, '')
  await truncate(image, mebibytes * 1024 * 1024)
  await (isXfs ? run('mkfs.xfs', ['-q', image]) : run('mkfs.ext4', ['-q', '-F', '-E', 'lazy_itable_init=0', image]))
  const mount = (): Promise<unknown> => run('mount', ['-o', isXfs ? 'loop,nouuid' : ext4MountOptions, image, folder])
  await mount()
  if (!isXfs) await rmdir(join(folder, 'lost+found'))
  await chmod(folder, 0o700)
  const prepareCut = () => {
    const cutting = run('perl', ['-e', shutdownPerlScript, folder])
    return async () => {
      cutting.child.stdin?.end('now\n')
      await cutting
    }
  }
  return {
    prepareCut,
    async sync() {
      await run('sync', ['--file-system', folder])
    },
    async mountAgain() {
      // A killed process keeps its files open for a short time, so try again until the disk can be unmounted.
      for (let tries = 1; ; tries++) {
        try {
          await run('umount', [folder])
          break
        } catch (thrown) {
          if (tries === umountTriesMax) throw thrown
          await new Promise(resolve => setTimeout(resolve, umountPauseMs))
        }
      }
      // Mount a copy of the image file. Another test's mount namespace may still hold the shut-down file system, and mounting the same file
      // would reuse it.
      await copyFile(image, `${image}.copy`)
      await rename(`${image}.copy`, image)
      await mount()
    },
    async unmount() {
      await run('umount', ['--lazy', folder])
    }
  }
}
