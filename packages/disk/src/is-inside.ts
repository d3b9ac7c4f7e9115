import { isAbsolute, relative, sep } from 'node:path'

/** Whether `path` is `folder` or is located inside it. It only compares the path strings, so resolve symbolic links first. */
export function isInsideFolder(folder: string, path: string): boolean {
  const relativePath = relative(folder, path)
  // On Windows, `relative` returns an absolute path if the two paths are on different drives.
  return relativePath.split(sep)[0] !== '..' && !isAbsolute(relativePath)
}
