// The scrolling part of a log. Only blocks near the view have content; the others keep their height.
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import type { Block } from "./buffer";
import { LogLine } from "./line";

const LINE_HEIGHT = 24;

function BlockView({ block, search, isLast }: { block: Block; search: string; isLast: boolean }) {
  const element = useRef<HTMLDivElement>(null);
  const [seen, setSeen] = useState({ isNear: false, height: 0 });
  useLayoutEffect(() => {
    const observer = new IntersectionObserver(
      (entries) => {
        for (const entry of entries)
          setSeen({ isNear: entry.isIntersecting, height: entry.boundingClientRect.height });
      },
      { root: element.current?.closest(".log-lines"), rootMargin: "600px" },
    );
    if (element.current) observer.observe(element.current);
    return () => observer.disconnect();
  }, []);
  const isShown = seen.isNear || isLast;
  const content = useMemo(
    () => isShown && block.lines.map((line) => <LogLine line={line} search={search} />),
    [block, isShown],
  );
  const height = Math.max(seen.height, block.lines.length * LINE_HEIGHT);
  return (
    <div ref={element} style={{ height: isShown ? "auto" : `${height}px` }}>
      {content}
    </div>
  );
}

interface Props {
  blocks: Block[];
  search: string;
  isFollowing: boolean;
  setFollowing: (follow: boolean) => void;
}

export function Lines({ blocks, search, isFollowing, setFollowing }: Props) {
  const view = useRef<HTMLDivElement>(null);
  const lastTop = useRef(0);
  const nameWidth = useRef(0);
  nameWidth.current = Math.max(
    nameWidth.current,
    ...blocks.slice(-4).flatMap((it) => it.lines.map((line) => line.TaskName.length)),
  );

  useLayoutEffect(() => {
    const element = view.current;
    if (!isFollowing || !element?.firstElementChild) return;
    const observer = new ResizeObserver(() => {
      element.scrollTop = element.scrollHeight;
      lastTop.current = element.scrollTop;
    });
    observer.observe(element.firstElementChild);
    observer.observe(element);
    return () => observer.disconnect();
  }, [isFollowing]);

  function onScroll({
    currentTarget: { scrollTop, scrollHeight, clientHeight },
  }: {
    currentTarget: HTMLElement;
  }) {
    const isAtEnd = scrollHeight - scrollTop - clientHeight < 4;
    if (isFollowing && !isAtEnd && scrollTop < lastTop.current) setFollowing(false);
    if (!isFollowing && isAtEnd && scrollTop > lastTop.current) setFollowing(true);
    lastTop.current = scrollTop;
  }

  function onClick({ target }: MouseEvent) {
    const isReading =
      !!getSelection()?.toString() || (target instanceof Element && !!target.closest("button"));
    if (isFollowing && isReading) setFollowing(false);
  }

  return (
    <div
      ref={view}
      class={`log-lines mono ${isFollowing ? "following" : ""}`}
      role="log"
      aria-live="off"
      aria-label="Log lines"
      tabIndex={0}
      onScroll={onScroll}
      onClick={onClick}
    >
      <div style={{ "--name": `${Math.min(nameWidth.current, 26) + 0.5}ch` }}>
        {blocks.map((block, index) => (
          <BlockView key={block.id} block={block} search={search} isLast={index >= blocks.length - 2} />
        ))}
      </div>
    </div>
  );
}
