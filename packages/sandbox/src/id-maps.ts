// Maps the user ids and group ids of a container to the subordinate ids of a Linux user, which /etc/subuid and /etc/subgid list.

/** A user of the machine. */
export interface LinuxUser {
  readonly username: string
  readonly uid: number
  readonly gid: number
}

/**
 * Maps a container's user ids or group ids to the machine's ids. Id 0 maps to `own`, and the ids from 1 on map to the range that starts at
 * `first`.
 */
export interface IdMap {
  readonly own: number
  readonly first: number
}

/** The texts of /etc/subuid and /etc/subgid. */
export type SubordinateIdFiles = readonly [users: string, groups: string]

/** The highest user id or group id in a container. */
export const containerIdMax = 65_535

/** Returns the uid map and the gid map for a user's containers. Undefined if the user has too few subordinate ids. */
export function toIdMaps(
  { username, uid, gid }: LinuxUser,
  texts: SubordinateIdFiles
): readonly [IdMap, IdMap] | undefined {
  const [users, groups] = texts.map(text =>
    parseIdRanges(text).find(({ owner, count }) => [username, `${uid}`].includes(owner) && count >= containerIdMax)
  )
  return (
    users &&
    groups && [
      { ...users, own: uid },
      { ...groups, own: gid }
    ]
  )
}

/** Returns the lines of a map, in the form of `/proc/<pid>/uid_map`. */
export function formatIdMap({ own, first }: IdMap): string[] {
  return [`0 ${own} 1`, `1 ${first} ${containerIdMax}`]
}

/** Returns the command with which root gives unused subordinate ids to a user. */
export function toUsermodCommand(username: string, texts: SubordinateIdFiles): string[] {
  const first = Math.max(100_000, ...texts.flatMap(parseIdRanges).map(each => each.first + each.count))
  return [
    'usermod',
    ...['uids', 'gids'].flatMap(kind => [`--add-sub${kind}`, `${first}-${first + containerIdMax}`]),
    username
  ]
}

function parseIdRanges(text: string): Array<{ owner: string; first: number; count: number }> {
  const lines = text.matchAll(/^([^:\n]+):(\d+):(\d+)$/gm)
  return Array.from(lines, ([, owner = '', first, count]) => ({ owner, first: Number(first), count: Number(count) }))
}
