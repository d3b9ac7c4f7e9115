// Applies the control of a rehearsal: a run of the old release in place of the new one. Data that the old release loses too, because it
// expires or does not survive a restart, is no loss of the new release.

import { isInGap, type DataInventory, type TableInventory } from '@instar/formats'

/**
 * Lowers each count of `before` to the amount that the old release has kept in the control. A loss is then measured against that amount, so
 * the control excuses no larger loss in the same table. Data that the control has not counted keeps its count.
 */
export function lowerToControl(before: DataInventory, control: DataInventory): DataInventory {
  const counted = new Map(control.databases.map(each => [each.name, new Map(each.tables.map(it => [it.name, it]))]))
  const databases = before.databases.map(({ name, tables, ...rest }) => {
    const findKept = (table: TableInventory): TableInventory =>
      counted.get(name)?.get(table.name) ??
      (isInGap(`${name}/${table.name}`, control.gaps) ? table : { ...table, rows: 0 })
    return { ...rest, name, tables: tables.map(table => lowerTable(table, findKept(table))) }
  })
  const folders = [...before.folders].map(
    ([path, files]) =>
      [path, isInGap(path, control.gaps) ? files : Math.min(files, control.folders.get(path) ?? 0)] as const
  )
  // If the old release damages its own data, the new one is not to blame for the same damage.
  const gaps = [...before.gaps, ...control.gaps.filter(each => each.kind === 'unreadable')]
  return { ...before, databases, folders: new Map(folders), gaps }
}

/** Lists the tables and folders that the old release has changed between two counts. */
export function listChangedData(earlier: DataInventory, later: DataInventory): string[] {
  const listStates = ({ databases, folders }: DataInventory) => [
    ...databases.flatMap(database =>
      database.tables.map(({ name, rows, columns }) => {
        const cells = columns.map(each => `${each.filled} ${each.profile?.checksum}`)
        return { name, state: `${database.name}/${name} ${rows} ${cells.join()}` }
      })
    ),
    ...[...folders].map(([name, files]) => ({ name, state: `${name} ${files}` }))
  ]
  const states = new Set(listStates(later).map(each => each.state))
  return listStates(earlier).flatMap(({ name, state }) => (states.has(state) ? [] : name))
}

function lowerTable(table: TableInventory, kept: TableInventory): TableInventory {
  const rows = Math.min(table.rows, kept.rows)
  const columns = table.columns.map(column => {
    const { filled, varies, profile } = kept.columns.find(each => each.name === column.name) ?? column
    return {
      ...column,
      filled: Math.min(column.filled, filled, rows),
      varies: column.varies && varies,
      // The profile must describe the same cells as the count, or a move beside expired rows would look like a loss.
      profile: filled < column.filled ? profile : column.profile
    }
  })
  return { ...table, rows, columns }
}
