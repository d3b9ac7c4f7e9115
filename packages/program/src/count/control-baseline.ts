// Applies the control of a rehearsal: a run of the old release in place of the new one. Data that the old release loses too, because it
// expires or does not survive a restart, is no loss of the new release.

import { isInGap, type DataInventory, type TableInventory } from '@instar/formats'

/**
 * Lowers each count of `before` to the amount that the old release has kept in the control. A loss is then measured against that amount, so
 * the control excuses no larger loss in the same table. Data that the control has not counted keeps its count.
 */
export function lowerToControl(before: DataInventory, control: DataInventory): DataInventory {
  const databases = before.databases.map(database => {
    const kept = new Map(control.databases.find(each => each.name === database.name)?.tables.map(it => [it.name, it]))
    return { ...database, tables: database.tables.map(table => lowerTable(table, kept.get(table.name))) }
  })
  const folders = [...before.folders].map(
    ([path, files]) =>
      [path, isInGap(path, control.gaps) ? files : Math.min(files, control.folders.get(path) ?? 0)] as const
  )
  return { ...before, databases, folders: new Map(folders) }
}

function lowerTable(table: TableInventory, kept = table): TableInventory {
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
