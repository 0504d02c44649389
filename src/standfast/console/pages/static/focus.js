// Returns the focus to the row or button from which a dialog was opened, even if live updates have replaced it.
export function restoreFocusAfterDialogs(main, dialog) {
  let opener, menuKey;
  main.addEventListener("click", ({ target }) => {
    opener = target.closest("a, button");
    menuKey = target.closest("details.menu")?.dataset.key;
  });
  dialog.addEventListener("close", () => {
    const menu = [...main.querySelectorAll("details.menu")].find((one) => menuKey && one.dataset.key === menuKey);
    const target = menu?.querySelector("summary") ?? opener;
    if (target?.isConnected) target.focus();
  });
}
