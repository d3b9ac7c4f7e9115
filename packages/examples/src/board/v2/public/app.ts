import { createClient } from '@instar/client/fetch'
import type { TaskRow } from '../../lib/contract.ts'
import { awaitCallAndShowError, createElement, runPage, showConnectionStatus } from '../../lib/page/page.ts'
import { contract, Task } from '../contract.ts'

const board = createClient(contract, { onConnectionChange: showConnectionStatus })
const columns = Task.shape.column.options
const headings = { todo: 'To do', doing: 'Doing', done: 'Done' }

function renderColumn(column: Task['column'], rows: Array<TaskRow<Task>>): HTMLElement {
  const cards = rows.filter(({ task }) => task.column === column).map(renderCard)
  return createElement(
    'section',
    { className: column },
    createElement('h2', {}, headings[column]),
    createElement('ul', {}, ...cards)
  )
}

function renderCard({ id, task, editor }: TaskRow<Task>): HTMLElement {
  const renderArrow = (arrow: string, step: number) => {
    const column = columns[columns.indexOf(task.column) + step]
    if (column === undefined) return ''
    const ariaLabel = `Move ${task.title} to ${headings[column]}`
    const move = () => awaitCallAndShowError(board.update(id, { ...task, column }))
    return createElement('button', { id: `${arrow}-${id}`, ariaLabel, onclick: move }, arrow)
  }
  const remove = () => awaitCallAndShowError(board.remove(id))
  return createElement(
    'li',
    {},
    createElement('p', {}, task.title),
    createElement('small', {}, editor),
    renderArrow('←', -1),
    renderArrow('→', 1),
    createElement('button', { id: `remove-${id}`, ariaLabel: `Remove ${task.title}`, onclick: remove }, '×')
  )
}

await runPage<Task>(board, {
  createTask: title => ({ title, column: 'todo' }),
  render: rows => createElement('div', { className: 'columns' }, ...columns.map(column => renderColumn(column, rows)))
})
