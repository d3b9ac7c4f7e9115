/**
 * Splits the text of a `/proc/<pid>/stat` file. The result begins with the third field, the state of the process. The second field is the
 * program's name in parentheses, which can contain any characters.
 */
export function statFields(stat: string): readonly string[] {
  return stat.slice(stat.lastIndexOf(')') + 2).split(' ')
}
