// A table whose sentences would be squeezed into a narrow column is shown as a list instead, with one block for each row.

(() => {
  const SENTENCE_LENGTH_MIN = 50;
  const SENTENCE_WIDTH_PX_MIN = 190;
  const isSentence = (cell) => cell.textContent.length >= SENTENCE_LENGTH_MIN;

  function labelCells(table) {
    const labels = [...table.querySelectorAll("th")].map((head) => head.textContent);
    for (const cell of table.querySelectorAll("td")) {
      if (labels[cell.cellIndex]) cell.dataset.label = labels[cell.cellIndex];
      cell.classList.toggle("sentence", isSentence(cell));
    }
    for (const code of table.querySelectorAll("td code")) code.classList.toggle("word", !/\s/.test(code.textContent));
  }

  function fit(table) {
    table.classList.remove("stacked");
    const sentences = [...table.querySelectorAll("td.sentence")];
    const overflows = table.offsetWidth > table.parentElement.clientWidth + 1;
    const isSqueezed = sentences.some((cell) => overflows || cell.offsetWidth < SENTENCE_WIDTH_PX_MIN);
    table.classList.toggle("stacked", isSqueezed);
  }

  const tables = document.querySelectorAll("main table");
  tables.forEach(labelCells);
  tables.forEach(fit);
  document.fonts.ready.then(() => tables.forEach(fit));
  // Phones also report a change of the height, whenever their address bar moves.
  let width = innerWidth;
  addEventListener("resize", () => {
    if (innerWidth !== width) tables.forEach(fit);
    width = innerWidth;
  });
})();
