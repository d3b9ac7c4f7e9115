import { expect, it } from 'vitest'
import { listForeignMountsOfFolder } from '../src/mount-table.js'

const own = '1 0 8:1 /@ / rw\n2 1 8:2 / /mnt/disk rw'
const withTypes = (table: string) => table.replace(/$/gm, ' - btrfs')
const find = (folder: string, lines: string) =>
  listForeignMountsOfFolder(folder, withTypes(own), withTypes(`10 9 0:50 / / rw\n${lines}`))

it.each([
  ['the folder', '/srv/my db', String.raw`11 10 8:1 /@/srv/my\040db /data ro`],
  ['a file in the folder', '/srv/db', '11 10 8:1 /@/srv/db/file /file rw'],
  ['a folder above it', '/srv/db', '11 10 8:1 /@/srv /data rw'],
  ['its disk', '/mnt/disk/db', '11 10 8:2 / /data rw'],
  ['a mount point at the same path', '/mnt/disk', '11 10 8:2 / /mnt/disk rw']
])('a container uses a folder if it mounts %s (R27)', (_, folder, lines) => {
  expect(find(folder, lines)).toHaveLength(1)
})

it.each([
  ['a folder with a longer name', '/srv/db', '11 10 8:1 /@/srv/db2 /data rw'],
  ['that path of another disk', '/srv/db', '11 10 8:2 /@/srv/db /data rw'],
  ['a deleted folder', '/srv/db', '11 10 8:1 /@/srv/db//deleted /data rw'],
  ['a folder above it for reading', '/srv/db', '11 10 8:1 /@/srv /data ro'],
  ['a folder above it at the same path', '/home/db', '11 10 8:1 /@/home /home rw'],
  ['the whole machine', '/srv/db', '11 10 8:1 /@ /host rw'],
  ['the whole machine with all disks', '/mnt/disk', '11 10 8:1 /@ /host rw\n12 11 8:2 / /host/mnt/disk rw']
])('a container does not use a folder if it mounts %s', (_, folder, lines) => {
  expect(find(folder, lines)).toEqual([])
})
