import { createClient } from '@instar/client/fetch'
import type { Row } from '../../contract.ts'
import { attempt, element, runPage, showConnection } from '../../page/page.ts'
import { contract, Task } from '../contract.ts'

const board = createClient(contract, { onConnectionChange: showConnection })
const columns = Task.shape.column.options
const headings = { todo: 'To do', doing: 'Doing', done: 'Done' }

function renderColumn(column: Task['column'], rows: Array<Row<Task>>): HTMLElement {
  const cards = rows.filter(({ task }) => task.column === column).map(renderCard)
  return element('section', { className: column }, element('h2', {}, headings[column]), element('ul', {}, ...cards))
}

function renderCard({ id, task, editor }: Row<Task>): HTMLElement {
  const renderArrow = (arrow: string, step: number) => {
    const column = columns[columns.indexOf(task.column) + step]
    if (column === undefined) return ''
    const ariaLabel = `Move ${task.title} to ${headings[column]}`
    const move = () => attempt(board.update(id, { ...task, column }))
    return element('button', { id: `${arrow}-${id}`, ariaLabel, onclick: move }, arrow)
  }
  const remove = () => attempt(board.remove(id))
  return element(
    'li',
    {},
    element('p', {}, task.title),
    element('small', {}, editor),
    renderArrow('←', -1),
    renderArrow('→', 1),
    element('button', { id: `remove-${id}`, ariaLabel: `Remove ${task.title}`, onclick: remove }, '×')
  )
}

await runPage<Task>(board, {
  createTask: title => ({ title, column: 'todo' }),
  render: rows => element('div', { className: 'columns' }, ...columns.map(column => renderColumn(column, rows)))
})
